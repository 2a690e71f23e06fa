//go:build linux

package testbed

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io"
	mathrand "math/rand/v2"
	"os"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

const (
	// DataDir is where a workload mounts its volume "data".
	DataDir = "/data"
	// RecordsFile is the file of a writer.
	RecordsFile = DataDir + "/records"
	// PodName is replaced with the name of the pod in a container's arguments.
	PodName = "$(POD)"

	writerPort = 8080
)

// CreatePlainNamespace creates a namespace at home with only these labels, and waits until it accepts pods.
func (b *Testbed) CreatePlainNamespace(ctx context.Context, name string, labels map[string]string) error {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}
	if _, err := b.Home.CoreV1().Namespaces().Create(ctx, namespace, metav1.CreateOptions{}); err != nil {
		return err
	}
	return framework.PollUntil(ctx, framework.DefaultTimeout, func(ctx context.Context) error {
		_, err := b.Home.CoreV1().ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// PodSpec returns a pod that runs the lab's app with args and mounts the volume "data". It does not define the volume.
func PodSpec(image string, args ...string) corev1.PodSpec {
	return corev1.PodSpec{Containers: []corev1.Container{{
		Name: "main", Image: image, ImagePullPolicy: corev1.PullNever, Args: args,
		Env: []corev1.EnvVar{{Name: "POD", ValueFrom: &corev1.EnvVarSource{
			FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.name"},
		}}},
		VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: DataDir}},
	}}}
}

// WriterSpec returns a PodSpec with a records.Writer for StartLoad. name is that of its Deployment, or PodName. It
// acknowledges records for the time linger after its eviction.
func WriterSpec(namespace, name string, linger time.Duration) corev1.PodSpec {
	spec := PodSpec(realnode.AppImage, "records", RecordsFile, namespace+"/"+name, linger.String())
	spec.Containers[0].ReadinessProbe = &corev1.Probe{PeriodSeconds: 1, TimeoutSeconds: 30, ProbeHandler: corev1.ProbeHandler{
		HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(writerPort)},
	}}
	return spec
}

// PVC returns a ReadWriteOnce PVC.
func PVC(name, class, size string) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: &class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}},
	}}
}

// WithPVC returns spec with a PVC as its volume "data".
func WithPVC(spec corev1.PodSpec, pvc string) corev1.PodSpec {
	spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc},
	}}}
	return spec
}

// StatefulSet returns a StatefulSet with one replica, the label app=name, and the PVCs data-POD.
func StatefulSet(name string, spec corev1.PodSpec, class, size string) *appsv1.StatefulSet {
	labels := map[string]string{"app": name}
	return &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: appsv1.StatefulSetSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels}, ServiceName: name,
		Template:             corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
		VolumeClaimTemplates: []corev1.PersistentVolumeClaim{*PVC("data", class, size)},
	}}
}

// Deployment returns a Deployment with one replica and the label app=name.
func Deployment(name string, spec corev1.PodSpec) *appsv1.Deployment {
	labels := map[string]string{"app": name}
	return &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
	}}
}

// WriteRandom creates a file of incompressible bytes. It does not sync it.
func WriteRandom(name string, size int64) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = io.CopyN(file, mathrand.NewChaCha8(sha256.Sum256([]byte(rand.Text()))), size)
	return errors.Join(err, file.Close())
}
