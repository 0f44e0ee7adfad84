//go:build gc && !purego

#include "go_asm.h"
#include "textflag.h"

// func lines(first, end uintptr)
TEXT ·lines(SB), NOSPLIT, $0-16
	MOVD first+0(FP), R0
	MOVD end+8(FP), R1

next:
	PRFM (R0), PLDL1KEEP
	ADD  $const_lineSize, R0
	CMP  R1, R0
	BLO  next
	RET
