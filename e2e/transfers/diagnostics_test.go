//go:build linux

package transfers

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The numbers of lines that diagnostics has of each list of Events and of each log.
const (
	maxEvents             = 150
	maxPodLogLines        = 25
	maxControllerLogLines = 80
)

// diagnostics describes the namespace in both clusters, for a test that has failed.
func (f *fixture) diagnostics() string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	var b strings.Builder
	mentions := []string{f.namespace, `"error"`, "ERROR", "panic"}
	if list, err := f.Migrations(f.namespace).List(ctx, metav1.ListOptions{}); section(&b, "Migrations", err) {
		for _, m := range list.Items {
			m.ManagedFields = nil
			writeYAML(&b, m)
		}
	}

	if transfers, err := f.TransfersOf(ctx, f.namespace); section(&b, "VolumeTransfers", err) {
		for _, t := range transfers {
			t.ManagedFields = nil
			mentions = append(mentions, t.Name)
			writeYAML(&b, t)
		}
	}

	for _, cluster := range []string{home, peer} {
		if namespace := f.NamespaceIn(cluster, f.namespace); namespace != "" {
			f.writeObjects(ctx, &b, cluster, namespace)
			f.writeEvents(ctx, &b, cluster, namespace)
			for _, log := range f.Logs(cluster, namespace) {
				writeLog(&b, cluster, log, maxPodLogLines, "")
			}
		}

		for _, log := range f.Logs(cluster, lab.SpillwayNamespace) {
			writeLog(&b, cluster, log, maxControllerLogLines, mentions...)
		}
	}

	return b.String()
}

// section writes a heading, and reports whether err is nil.
func section(w io.Writer, title string, err error) bool {
	fmt.Fprintf(w, "\n── %s\n", title)
	if err != nil {
		fmt.Fprintln(w, err)
	}
	return err == nil
}

func writeYAML(w io.Writer, object any) {
	text, _ := yaml.Marshal(object) // API objects can be marshaled
	fmt.Fprintf(w, "%s---\n", text)
}

func (f *fixture) writeObjects(ctx context.Context, w io.Writer, cluster, namespace string) {
	core := f.Kube(cluster).CoreV1()
	all := metav1.ListOptions{}
	if list, err := core.Pods(namespace).List(ctx, all); section(w, cluster+": pods", err) {
		for _, p := range list.Items {
			fmt.Fprintf(w, "%s %s on %q, gates %v, deleted %v, %v\n", p.Name, p.Status.Phase, p.Spec.NodeName,
				p.Spec.SchedulingGates, p.DeletionTimestamp, p.Annotations)
			for _, c := range p.Status.Conditions {
				if c.Status != corev1.ConditionTrue {
					fmt.Fprintf(w, "    not %s: %s %s\n", c.Type, c.Reason, c.Message)
				}
			}
		}
	}

	if list, err := core.PersistentVolumeClaims(namespace).List(ctx, all); section(w, cluster+": PVCs", err) {
		for _, c := range list.Items {
			fmt.Fprintf(w, "%s %s %s, volume %q, deleted %v, %v %v\n", c.Name, c.UID, c.Status.Phase, c.Spec.VolumeName,
				c.DeletionTimestamp, c.Labels, c.Annotations)
		}
	}

	if list, err := core.PersistentVolumes().List(ctx, all); section(w, cluster+": PersistentVolumes", err) {
		for _, v := range f.VolumesOf(cluster, f.namespace, list.Items) {
			v.ManagedFields = nil
			writeYAML(w, v)
		}
	}

	if disks, err := f.Disks(cluster, f.namespace); section(w, cluster+": disks", err) {
		fmt.Fprintln(w, disks)
	}

	if list, err := f.Kube(cluster).StorageV1().VolumeAttachments().List(ctx, all); section(w, cluster+": all VolumeAttachments", err) {
		for _, a := range list.Items {
			fmt.Fprintf(w, "%s on %s, deleted %v, %+v\n", *a.Spec.Source.PersistentVolumeName,
				a.Spec.NodeName, a.DeletionTimestamp, a.Status)
		}
	}
}

// writeEvents writes the Events of a namespace, and those of cluster-scoped objects that belong to it.
func (f *fixture) writeEvents(ctx context.Context, w io.Writer, cluster, namespace string) {
	list, err := f.Kube(cluster).CoreV1().Events("").List(ctx, metav1.ListOptions{})
	if !section(w, cluster+": Events", err) {
		return
	}

	transfers, _ := f.TransfersOf(ctx, f.namespace) // diagnostics has reported an error
	var lines []string
	for _, e := range list.Items {
		isTransfer := slices.ContainsFunc(transfers, func(t v1alpha1.VolumeTransfer) bool { return t.UID == e.InvolvedObject.UID })
		if e.Namespace != namespace && !isTransfer && !strings.Contains(e.Message, namespace) {
			continue
		}

		at := e.LastTimestamp.Time
		if at.IsZero() {
			at = e.EventTime.Time
		}

		lines = append(lines, fmt.Sprintf("%s %s %s: %s: %s\n", at.UTC().Format(time.DateTime), e.InvolvedObject.Kind,
			e.InvolvedObject.Name, e.Reason, e.Message))
	}

	slices.Sort(lines)
	writeTail(w, lines, maxEvents)
}

// writeLog writes the last lines of a log that contain one of mentions.
func writeLog(w io.Writer, cluster, file string, limit int, mentions ...string) {
	text, err := os.ReadFile(file)
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(string(text))), func(line string) bool {
		return !slices.ContainsFunc(mentions, func(m string) bool { return strings.Contains(line, m) })
	})
	if (err != nil || len(lines) > 0) && section(w, cluster+": "+filepath.Base(file), err) {
		writeTail(w, lines, limit)
	}
}

func writeTail(w io.Writer, lines []string, limit int) {
	fmt.Fprint(w, strings.Join(lines[max(0, len(lines)-limit):], ""))
}
