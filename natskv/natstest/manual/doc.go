// Package manual tests the recipes of the manual in every place, and the differences that it states
// for a cluster. It contains only tests.
package manual
