#!/bin/sh
# Writes the files that TestStoredFilesOfEachVersion reads. Those of a released version never change.
#
#   sh tests/testdata/stored.sh PATH_OF_KV tests/testdata/v6
set -eu
kv=$1
target=$2
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
unset KV_SERVER KV_KEY_FILE
export XDG_STATE_HOME="$scratch"

hex() { printf %s "$1" | od -An -tx1 | tr -d ' \n' && echo; }
hex 'the first key, with its 32 bytes' >"$scratch/first"
hex 'a second key, also with 32 bytes' | cat - "$scratch/first" >"$scratch/both"

for kind in plain encrypted; do
	root=$scratch/$kind
	export KV_DIR="$root/data"
	if [ $kind = encrypted ]; then export KV_KEY_FILE="$scratch/first"; fi
	"$kv" add app --history 3
	for key in kept purged shredded; do "$kv" put app $key early --header By:ann; done
	"$kv" backup "$root/repo" --keep 24h

	if [ $kind = encrypted ]; then export KV_KEY_FILE="$scratch/both"; fi
	"$kv" put app kept late
	"$kv" purge app purged --force
	"$kv" shred app shredded --force
	"$kv" put app added late
	"$kv" backup "$root/repo" --keep 24h
	"$kv" backup "$root/archive"
	rm -f "$root"/data/.reserve* "$root/data/.repositories" # random bytes, and a path of this computer
done
rm -rf "$target"
mkdir -p "$target"
cp -R "$scratch/plain" "$scratch/encrypted" "$target"
