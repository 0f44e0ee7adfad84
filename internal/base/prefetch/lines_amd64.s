//go:build gc && !purego

#include "go_asm.h"
#include "textflag.h"

// func lines(first, end uintptr)
TEXT ·lines(SB), NOSPLIT, $0-16
	MOVQ first+0(FP), AX
	MOVQ end+8(FP), BX

next:
	PREFETCHT0 (AX)
	ADDQ       $const_lineSize, AX
	CMPQ       AX, BX
	JB         next
	RET
