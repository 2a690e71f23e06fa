#include "textflag.h"

#define SYS_clock_gettime 113

GLOBL ahead<>(SB), NOPTR, $8

// clockGettime uses the C ABI: R0 is the clock ID, and R1 points to the timespec. Clock 0 is the wall clock.
TEXT clockGettime<>(SB), NOSPLIT|NOFRAME, $0
	MOVW R0, R2
	MOVD $SYS_clock_gettime, R8
	SVC
	CBNZ R2, done
	MOVD $ahead<>(SB), R2
	MOVD (R2), R2
	MOVD (R1), R3
	ADD  R2, R3
	MOVD R3, (R1)

done:
	RET

TEXT ·set(SB), NOSPLIT, $0-8
	MOVD seconds+0(FP), R0
	MOVD R0, ahead<>(SB)
	MOVD $clockGettime<>(SB), R0
	MOVD R0, runtime·vdsoClockgettimeSym(SB)
	RET
