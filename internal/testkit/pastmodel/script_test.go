package pastmodel

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
)

func TestEveryFieldOfConfigIsDrawnOrIrrelevant(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(100) {
		for field, value := range reflect.ValueOf(drawScript(seed).config).Fields() {
			drawn[field.Name] = drawn[field.Name] || !value.IsZero()
		}
	}
	for field := range reflect.TypeFor[kv.Config]().Fields() {
		assert.True(t, drawn[field.Name] || slices.Contains(irrelevant, field.Name),
			"add Config.%s to settings, or to irrelevant", field.Name)
	}
}
