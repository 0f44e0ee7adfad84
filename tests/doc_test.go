// Package tests_test has the scenarios of package kv, with a file for each feature. They use the
// public API, and internal/seam where they stand in for natskv. The rules of buckets are the scripts
// in kvtest/spec, and the random runs against a model are in internal/proof.
package tests_test
