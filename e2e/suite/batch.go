package main

import (
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// asBatch makes batch jobs of this process and all that it will start: one that wakes up waits for its turn on a busy core, and then has several
// things to do. Scenarios get a tenth more done with the same cores, and packages that measure time come before them.
func asBatch() {
	done := map[string]bool{}
	for more := true; more; { // a thread may have made another meanwhile
		more = false
		threads, _ := os.ReadDir("/proc/self/task") // without it they only take longer
		for _, thread := range threads {
			if id, err := strconv.Atoi(thread.Name()); err == nil && !done[thread.Name()] {
				setPolicy(id, unix.SCHED_BATCH)
				done[thread.Name()], more = true, true
			}
		}
	}
}

// notAsBatch calls start. The process that it starts, and all its children, get a core as soon as other programs of the machine do.
func notAsBatch(start func() error) error {
	runtime.LockOSThread() // the policy is one of the thread that forks
	defer runtime.UnlockOSThread()
	if before, err := unix.SchedGetAttr(0, 0); err == nil && before.Policy == unix.SCHED_BATCH {
		setPolicy(0, unix.SCHED_NORMAL)
		defer setPolicy(0, unix.SCHED_BATCH)
	}
	return start()
}

// setPolicy keeps how nice the thread is. Everybody may choose between these two policies; a thread that has ended needs none.
func setPolicy(thread int, policy uint32) {
	if attr, err := unix.SchedGetAttr(thread, 0); err == nil {
		_ = unix.SchedSetAttr(thread, &unix.SchedAttr{Policy: policy, Nice: attr.Nice}, 0)
	}
}
