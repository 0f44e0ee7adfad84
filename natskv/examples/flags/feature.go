package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"os/user"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/typed"
)

// featurePrefix begins the keys whose values are a Feature. Other flags can have any value.
const featurePrefix = "feature."

// A Feature is enabled for some of the users.
type Feature struct {
	Rollout int `json:"rollout"` // in percent
}

// featureCodec serves both writes and reads, so they agree on what a bad value is.
var featureCodec = typed.Codec[Feature]{Encode: typed.JSON[Feature]().Encode, Decode: decodeFeature}

func decodeFeature(data []byte) (Feature, error) {
	f := Feature{Rollout: -1} // so that a missing or misspelled field is an error
	if err := json.Unmarshal(data, &f); err != nil || f.Rollout < 0 || f.Rollout > 100 {
		return Feature{}, errors.New(`a feature is like {"rollout": 75}, with a number from 0 to 100`)
	}
	return f, nil
}

// admit rejects a bad value, and returns the headers of any other write.
func admit(author string, e kv.Entry) (map[string][]string, error) {
	if e.Operation == kv.Put && strings.HasPrefix(e.Key, featurePrefix) {
		if _, err := decodeFeature(e.Value); err != nil {
			return nil, kvhttp.Reject(http.StatusUnprocessableEntity, err.Error())
		}
	}
	return map[string][]string{"Author": {author}}, nil
}

// admitRequest trusts a proxy to authenticate the user.
func admitRequest(r *http.Request, e kv.Entry) (map[string][]string, error) {
	return admit(cmp.Or(r.Header.Get("X-Forwarded-User"), "anonymous"), e)
}

// admitOperator names the account that runs the command.
func admitOperator(_ context.Context, from natskv.Peer, e kv.Entry) (map[string][]string, error) {
	if account, err := user.LookupId(from.UID); err == nil {
		return admit(account.Username, e)
	}
	return admit(strings.TrimSpace("operator "+from.UID), e) // such as a user of another container
}

// enabled says whether a feature is enabled for a user. An unknown feature is enabled for nobody.
func enabled(features *typed.Map[Feature]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		key := featurePrefix + r.PathValue("feature")
		feature, _, err := features.LastGood(r.Context(), key)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		percentile := crc32.ChecksumIEEE([]byte(key+"/"+r.PathValue("user"))) % 100
		fmt.Fprintln(w, int(percentile) < feature.Rollout)
	}
}
