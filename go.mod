module github.com/revkv/kv

go 1.27.0

require (
	github.com/anishathalye/porcupine v1.3.1 // for tests: checks that concurrent calls are linearizable
	github.com/gofrs/flock v0.13.2 // one process writes to a directory
	github.com/google/btree v1.1.3 // revision logs in order of their keys, and revisions in order of their deadlines
	github.com/klauspost/compress v1.21.1 // S2, for Config.Compression
	github.com/stretchr/testify v1.12.1 // for tests: assertions
	golang.org/x/sys v0.51.0 // system calls that package syscall lacks: statx, fcntl, GetDiskFreeSpaceEx
)

require go.yaml.in/yaml/v3 v3.0.6 // indirect
