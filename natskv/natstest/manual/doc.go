// Package manual tests that the manual holds on a cluster: it runs the code of examples/recipes in
// every place, and checks the differences that the manual states. It also has the snippets that
// need NATS. It contains only test files.
package manual
