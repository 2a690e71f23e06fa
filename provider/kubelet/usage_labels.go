package kubelet

import (
	"strings"

	"github.com/spillway-dev/spillway/internal/runtime/exposition"
)

// uidLength is the length of a UUID in text form (RFC 9562).
const uidLength = 36

// parseLabelBlock returns the pod that a label block names, and the offsets to rewrite. ok is false if the block is
// malformed. Values are not unescaped, because valid namespace and pod names need no escapes.
func parseLabelBlock(text string) (b labelBlock, pod podName, ok bool) {
	b.text = text
	labels := exposition.Block([]byte(text))
	for labels.Next() {
		from, to := labels.ValueOffsets()
		value := text[from:to]
		switch string(labels.Name()) {
		case "namespace":
			pod.namespace = value
			b.namespace = int32(from)
			b.namespaceEnd = int32(to)
		case "pod":
			pod.name = value
		case "id":
			if offset := podUIDOffset(value); offset >= 0 {
				b.uid = int32(from + offset)
			}
		}
	}

	_, ok = labels.Rest()
	return b, pod, ok
}

// podUIDOffset returns the offset of the pod UID in a cgroup path, or -1. The path is /kubepods/burstable/podUID/… with
// the cgroupfs driver, and /kubepods.slice/kubepods-burstable-podUID.slice/… with the systemd driver, which replaces
// the UID's dashes with underscores.
func podUIDOffset(path string) int {
	for from := 0; ; {
		offset := strings.Index(path[from:], "pod")
		if offset < 0 {
			return -1
		}
		from += offset + len("pod")
		if len(path) >= from+uidLength && isUID(path[from:from+uidLength]) {
			return from
		}
	}
}

// isUID reports whether text is a UUID whose groups are separated by dashes or by underscores.
func isUID(text string) bool {
	separator := text[8]
	if separator != '-' && separator != '_' {
		return false
	}

	for i := range len(text) {
		switch i {
		case 8, 13, 18, 23:
			if text[i] != separator {
				return false
			}
		default:
			if !strings.ContainsRune("0123456789abcdefABCDEF", rune(text[i])) {
				return false
			}
		}
	}

	return true
}

// appendRewritten appends the block with the local namespace and UID. The UID keeps the separator of the twin's.
func (b *labelBlock) appendRewritten(out []byte, namespace, uid string) []byte {
	last := int32(0)
	putNamespace := func() {
		out = append(append(out, b.text[last:b.namespace]...), namespace...)
		last = b.namespaceEnd
	}
	if b.uid == 0 {
		putNamespace()
		return append(out, b.text[last:]...)
	}
	if b.namespace < b.uid {
		putNamespace()
	}

	out = append(out, b.text[last:b.uid]...)
	last = b.uid + uidLength
	separator := b.text[b.uid+8]
	for i := range len(uid) {
		if uid[i] == '-' {
			out = append(out, separator)
		} else {
			out = append(out, uid[i])
		}
	}

	if b.namespace > b.uid {
		putNamespace()
	}
	return append(out, b.text[last:]...)
}
