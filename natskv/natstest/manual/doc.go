// Package manual has the code of the manual's recipes, and tests it in every place. It also tests
// the differences that the manual states for a cluster. It contains only test files.
package manual
