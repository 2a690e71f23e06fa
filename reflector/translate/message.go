package translate

import (
	"strings"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
)

// maxMessageBytes limits a message from the provider. It matches the kubelet's limit on a termination message.
const maxMessageBytes = 4096

// truncateMessage shortens a message to maxMessageBytes, at a rune boundary.
func truncateMessage(message string) string {
	const ellipsis = "…"
	if len(message) <= maxMessageBytes {
		return message
	}
	end := maxMessageBytes - len(ellipsis)
	for end > 0 && !utf8.RuneStart(message[end]) {
		end--
	}
	return message[:end] + ellipsis
}

// LocalizeMessage truncates a message from the provider and replaces the tenant namespace remote with the local
// namespace home wherever it is a whole word, as in web_app-8f3c1d2e(uid) or app-8f3c1d2e/web. The rest, including the
// twin's UID, is kept so that the provider's administrator can search for it.
func LocalizeMessage(message, remote, home string) string {
	message = truncateMessage(message)
	if remote == "" || remote == home || !strings.Contains(message, remote) {
		return message
	}

	var out strings.Builder
	before := byte(' ')
	for {
		i := strings.Index(message, remote)
		if i < 0 {
			out.WriteString(message)
			return out.String()
		}
		if i > 0 {
			before = message[i-1]
		}

		end := i + len(remote)
		out.WriteString(message[:i])
		if isNameChar(before) || (end < len(message) && isNameChar(message[end])) {
			out.WriteString(remote)
		} else {
			out.WriteString(home)
		}

		before = message[end-1]
		message = message[end:]
	}
}

// isNameChar reports whether c is a letter, a digit or a hyphen, and so continues a name.
func isNameChar(c byte) bool {
	isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
	isDigit := '0' <= c && c <= '9'
	return isLetter || isDigit || c == '-'
}

// localizeStatuses applies LocalizeMessage to the kubelet's messages in container statuses. It copies the slice only if
// a message changes.
func localizeStatuses(list []corev1.ContainerStatus, remote, home string) []corev1.ContainerStatus {
	copied := false
	for i := range list {
		state := localizeState(list[i].State, remote, home)
		last := localizeState(list[i].LastTerminationState, remote, home)
		if state == list[i].State && last == list[i].LastTerminationState {
			continue
		}
		if !copied {
			list = append([]corev1.ContainerStatus(nil), list...)
			copied = true
		}

		list[i].State = state
		list[i].LastTerminationState = last
	}

	return list
}

// localizeState localizes the messages of one container state. The result shares unchanged parts with s.
func localizeState(s corev1.ContainerState, remote, home string) corev1.ContainerState {
	if s.Waiting != nil {
		if message := LocalizeMessage(s.Waiting.Message, remote, home); message != s.Waiting.Message {
			waiting := *s.Waiting
			waiting.Message = message
			s.Waiting = &waiting
		}
	}

	if s.Terminated != nil {
		message := truncateMessage(s.Terminated.Message)
		if !hasTerminationLog(s.Terminated.Reason) {
			message = LocalizeMessage(message, remote, home)
		}
		if message != s.Terminated.Message {
			terminated := *s.Terminated
			terminated.Message = message
			s.Terminated = &terminated
		}
	}

	return s
}

// hasTerminationLog reports whether a container that terminated for this reason has its own termination log as the
// message. Such messages are not rewritten.
func hasTerminationLog(reason string) bool {
	switch reason {
	case "Completed", "Error", "OOMKilled":
		return true
	}
	return false
}
