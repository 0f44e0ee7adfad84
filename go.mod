module github.com/revkv/kv

go 1.26

require (
	github.com/gofrs/flock v0.13.1 // one process writes to a directory
	github.com/google/btree v1.1.3 // revision logs in order of their keys, and revisions in order of their deadlines
	github.com/klauspost/compress v1.20.0 // S2, for Config.Compression
	golang.org/x/sys v0.47.0 // system calls that package syscall lacks: statx, fcntl, GetDiskFreeSpaceEx
)

// Only tests use these.
require (
	github.com/anishathalye/porcupine v1.3.1 // checks that concurrent calls are linearizable
	github.com/stretchr/testify v1.12.1 // assertions
	go.yaml.in/yaml/v3 v3.0.5 // indirect
)
