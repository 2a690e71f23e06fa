#include "textflag.h"

#define SYS_clock_gettime 228

GLOBL ahead<>(SB), NOPTR, $8

// clockGettime uses the C ABI: DI is the clock ID, and SI points to the timespec. Clock 0 is the wall clock.
TEXT clockGettime<>(SB), NOSPLIT|NOFRAME, $0
	MOVQ  $SYS_clock_gettime, AX
	SYSCALL
	TESTL DI, DI
	JNZ   done
	MOVQ  ahead<>(SB), CX
	ADDQ  CX, (SI)

done:
	RET

TEXT ·set(SB), NOSPLIT, $0-8
	MOVQ seconds+0(FP), AX
	MOVQ AX, ahead<>(SB)
	LEAQ clockGettime<>(SB), AX
	MOVQ AX, runtime·vdsoClockgettimeSym(SB)
	RET
