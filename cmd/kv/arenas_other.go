//go:build !linux || !cgo

package main

func arenasCanExhaustAddresses() bool { return false }

func restartWithOneArena() {}
