// Package base_test tests the packages below this directory that need no unexported names, with a
// file for each of them. They share one test binary, which takes longer to link than they to run.
package base_test
