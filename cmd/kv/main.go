// Kv works on the buckets in a directory, with the commands of "nats kv" and without a server.
//
//	kv add Bucket1
//	kv put Bucket1 Key1 Value1
//	kv get Bucket1 Key1
//
// The manual is docs/cli.md in the repository. The commands are in internal/commands, and README.md
// has a map of the packages.
package main

import _ "time/tzdata" // for TZ in images without zone files

func main() { program.Main() }
