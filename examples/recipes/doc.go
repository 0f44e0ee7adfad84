// Package recipes has the code of the manual's recipes, with one file for each of them. Copy a
// recipe into your program instead of importing it, because these names can change in any release.
//
// The examples run each recipe in memory:
//
//	go test -v ./examples/recipes
//
// Each recipe also works in a directory and on a cluster, which natskv/natstest/manual tests.
package recipes
