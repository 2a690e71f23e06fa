//go:build linux

package handover

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// store is a Helm release of testdata/store, in a namespace of its own.
type store struct {
	*fixture
	namespace string
}

// installStore installs a release at home, in a namespace that is open to the cloud.
func (f *fixture) installStore(namespace, flags string) store {
	f.Helper()
	s := store{f, namespace}
	_, err := s.tryHelm(home, "install store testdata/store --create-namespace --wait "+flags)
	f.check(err)
	f.kubectl(home, "label namespace "+namespace+" spillway.dev/offload=enabled")
	return s
}

// migrateStore installs a release with a disk, starts a writer at home, and migrates the database.
func (f *fixture) migrateStore(namespace string) store {
	f.Helper()
	s := f.installStore(namespace, "--set persistence=true")
	s.startInserts()

	f.spillway("migrate statefulset/db --name move --soak 1s --volumes --to " + cloud + " -n " + namespace)
	f.spillway("migrate release move -n " + namespace)
	return s
}

// startInserts starts a writer at home, which logs each row that is acknowledged.
func (s store) startInserts() {
	s.Helper()

	// The writer creates its table, so that an empty database would acknowledge rows too.
	s.startPod(home, "default", s.namespace, "--command", "--", "sh", "-c", `i=0; while i=$((i+1)); do
		psql -q "host=db.`+s.namespace+` user=postgres connect_timeout=3" \
			-c "CREATE TABLE IF NOT EXISTS orders (id int); INSERT INTO orders VALUES ($i)" 2>/dev/null && echo $i; /app sleep 300ms; done`)
	s.expectAllRows(home)
}

func (s store) tryHelm(cluster, command string) (string, error) {
	return s.try("helm", strings.Fields("--namespace "+s.namespace+" --kube-context "+cluster+" "+command)...)
}

// render returns the flag -f with the output of helm template.
func (s store) render(flags string) string {
	s.Helper()
	manifests, err := s.tryHelm(home, "template store testdata/store "+flags)
	s.check(err)

	file := filepath.Join(s.TempDir(), "cloud.yaml")
	s.check(os.WriteFile(file, []byte(manifests), 0o600))
	return " -f " + file
}

func (s store) password(cluster string) string {
	return s.kubectl(cluster, "-n "+s.namespace+" get secret db -o jsonpath={.data.password}")
}

// expectAllRows waits for ten more acknowledged rows, and checks that the database of a cluster has every one.
func (s store) expectAllRows(cluster string) {
	s.Helper()
	read := func() []string { return strings.Fields(s.kubectl(home, "-n default logs "+s.namespace)) }
	before := len(read())
	framework.Eventually(s, timeout/4, "the database acknowledges rows", func(context.Context) error {
		if len(read()) < before+10 {
			return errors.New("it is down")
		}
		return nil
	})

	acknowledged := read()
	rows := strings.Fields(s.kubectl(cluster, "-n "+s.namespace+" exec db-0 -- psql -h 127.0.0.1 -U postgres -At -c", "SELECT id FROM orders"))
	if lost := slices.DeleteFunc(slices.Clone(acknowledged), func(id string) bool { return slices.Contains(rows, id) }); len(lost) > 0 {
		s.Fatalf("DATA LOSS: the rows %v were acknowledged", lost)
	}
	s.Logf("the database of %s in %s has all %d acknowledged rows", s.namespace, cluster, len(acknowledged))
}

// expectFenced runs a forgotten pipeline at home, with Helm and with kubectl.
func (s store) expectFenced() {
	s.Helper()
	_, helmErr := s.tryHelm(home, "upgrade --install store testdata/store --set persistence=true")
	_, applyErr := s.try(s.kubectlPath, strings.Fields("--context "+home+" -n "+s.namespace+" apply"+s.render("--set persistence=true"))...)
	for _, err := range []error{helmErr, applyErr} {
		if err == nil || !strings.Contains(err.Error(), "lift the fence: kubectl delete") {
			s.Errorf("a deployment at home ends with: %v", err)
		}
	}

	if created := s.kubectl(home, "-n "+s.namespace+" get statefulsets,deployments,pods,pvc -o name"); created != "" {
		s.Errorf("a deployment at home has created:\n%s", created)
	}
}
