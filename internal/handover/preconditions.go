package handover

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Precondition names a check that the user can skip.
type Precondition string

// Values of Precondition.
const (
	Mounts     Precondition = "Mounts"     // a workload mounts its disks as before
	Scheduling Precondition = "Scheduling" // the replacement of a pod can start
	Readiness  Precondition = "Readiness"  // the native pods are Ready
	Changes    Precondition = "Changes"    // home has nothing that the cloud lacks
)

// Preconditions returns the checks of a command that the user can skip.
func Preconditions(goal Goal) []Precondition {
	if goal == Finish {
		return []Precondition{Mounts, Readiness, Changes}
	}
	return []Precondition{Mounts, Scheduling}
}

// unlessSkipped returns the result of a check with its override added to the remedy, or nil if the user skips the check.
func (p *planner) unlessSkipped(check Precondition, s *Step) *Step {
	if s == nil || slices.Contains(p.Skip, check) {
		return nil
	}
	s.Remedy = joinSentences(s.Remedy, fmt.Sprintf("To continue anyway, add --skip-checks %s.", check))
	return s
}

// Allows reports whether a command would be accepted without skipping a check. Messages suggest only such commands.
func Allows(f Facts, r *Record, goal Goal) bool {
	f.Skip = nil
	return r != nil && newPlanner(f, r, goal).refusal(goal) == nil
}

// refusal returns why a command is refused, or nil. It never returns a write.
func (p *planner) refusal(goal Goal) *Step {
	phase := p.record.Phase
	switch {
	case phase.isFinal() && goal == Finish:
		return nil
	case phase == Finished:
		return stop("The cloud's API server manages it now.", "the handover of namespace %s is finished, which cannot be undone", p.Namespace)
	case phase == Finishing:
		return redirect(Finish, "the handover of namespace %s is in the phase %s, which cannot be undone", p.Namespace, phase)
	case goal == Start:
		return first(p.checkDisks, p.checkHolds, p.checkCopies)
	case goal == Rollback && phase == RollingBack:
		return p.checkWayBack()
	case goal == Rollback:
		return first(p.checkWayBack, func() *Step { return each(p.record.Workloads, p.checkReplacement) })
	case phase == Started:
		return first(p.checkHolds, p.checkNative, p.checkJoined, p.checkNativeMounts, p.checkReady, p.checkChanges)
	}

	return redirect(Start, "the handover of namespace %s is in the phase %s", p.Namespace, phase)
}

// redirect returns a Stop that another command resolves.
func redirect(next Goal, format string, args ...any) *Step {
	s := stop("", format, args...)
	s.next = next
	return s
}

// adviceFor returns the advice to run a command, preceded by what has to be fixed so that it is accepted.
func adviceFor(f Facts, r *Record, goal Goal) string {
	f.Skip = nil
	s := newPlanner(f, r, goal).refusal(goal)
	if s != nil && s.next != "" {
		goal = s.next
		s = newPlanner(f, r, goal).refusal(goal)
	}

	command := "spillway handover " + string(goal)
	if goal == Start && r.Manifests && r.Phase == Starting {
		command += " with the same -f as before"
	}
	if s == nil {
		return "Run " + command + "."
	}
	return joinSentences("Also, "+s.Message+".", s.Remedy, "Then run "+command+".")
}

// checkDisks stops a handover whose disks cannot pass to native PVCs.
func (p *planner) checkDisks() *Step {
	for _, d := range p.record.Disks {
		if p.volume(d) == nil {
			return p.volumeDeleted(d)
		}
	}
	return each(p.record.Disks, p.checkNativePVC)
}

func (p *planner) volumeDeleted(d Disk) *Step {
	const message = "the PersistentVolume %s of PVC %s was deleted in the cloud"
	if p.isAbandoned() {
		return redirect(Rollback, message, d.Volume, d.PVC)
	}
	return stop("Restore the object: the disk itself is retained.", message, d.Volume, d.PVC)
}

func (p *planner) checkNativePVC(d Disk) *Step {
	pvc := p.pvc(Cloud, d)
	if pvc == nil || pvc.DeletionTimestamp != nil || pvc.Spec.VolumeName == d.Volume {
		return nil
	}
	return stop(p.remedyForForeignPVC(pvc), "the PVC %s in the cloud was not created by the handover, and would not have the data", d.PVC)
}

// remedyForForeignPVC returns the advice for a PVC in the cloud that is in the way. It may have the only copy of some data.
func (p *planner) remedyForForeignPVC(pvc *corev1.PersistentVolumeClaim) string {
	if pods := podsMounting(p.Cloud.Objects, pvc.Namespace, pvc.Name); len(pods) > 0 {
		return fmt.Sprintf("Pod %s mounts it. If that pod is yours, save its data and scale its workload down.", pods[0].Name)
	}
	return "No pod mounts it. If it is yours and you do not need its data, delete it."
}

// checkCopies stops a handover that cannot create a native workload or Service, or whose workload would lack a disk.
func (p *planner) checkCopies() *Step {
	if s := each(p.services(), p.checkNativeService); s != nil {
		return s
	}
	return each(p.record.Workloads, p.checkCopy)
}

const remedyAppliedEarly = "If you have applied it there, remove it again, and apply it when the handover is finished."

func (p *planner) checkCopy(w Workload) *Step {
	home := p.workload(Home, w)
	native := p.workload(Cloud, w)
	switch {
	case native == nil && p.record.Manifests && p.Manifests == nil:
		return stop("Give them again with -f.", "the handover was started with manifests, and %s is not in the cloud", w)
	case native == nil && p.originalOf(w) == nil:
		return stop("Give the application's manifests with -f. Its disks are retained.", "%s was deleted at home, and is not in the cloud", w)
	case native != nil && !p.isHeld(native) && p.isStopped(home):
		return nil // it has moved
	case native != nil && !isCopy(native):
		return stop(remedyAppliedEarly, "%s in the cloud was not created by the handover", w)
	}

	return p.checkMounts(w, p.nativeOf(w), home)
}
