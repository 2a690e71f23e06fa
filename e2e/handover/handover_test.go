//go:build linux

package handover

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

const shopManifests = "../../docs/examples/shop.yaml"

// TestHandover migrates, hands over, rolls back, hands over again, finishes, unpeers, and stops home.
func TestHandover(t *testing.T) {
	f := newFixture(t, framework.Options{Nodes: 2, Overlapping: true})
	f.deploy()
	checkHome := f.startLoad(home, "legacy", "http://erp")
	checkRows := f.startWriter()

	f.spillway("migrate plan --to "+cloud, "shop", "4/4", "and not traffic")
	f.expectRefusal(handover("start", "shop"), "the data of persistentvolumeclaim/data-db-0 is not in", "Nothing was changed")
	f.spillway("migrate deployment/web statefulset/db -n shop --name move --soak 1s --volumes --to " + cloud) // ring stays at home
	checkTwin := f.startLoad(home, "billing", "http://api")
	f.expectRefusal(handover("start", "shop"), "spillway migrate release")
	f.spillway("migrate release move -n shop")
	const getDisks = "get pv -o name"
	disks := f.kubectl(cloud, getDisks)
	f.spillway(handover("start", "shop")+" --dry-run", "Not copied: ingress/shop")
	if left := f.kubectl(cloud, "get namespace shop legacy --ignore-not-found") + f.kubectl(home, "get configmaps -A -l spillway.dev/handover-link"); left != "" {
		t.Errorf("refusals and a dry run have created:\n%s", left)
	}

	f.killWhileDatabaseIsDown()
	f.expectRefusal("unpeer "+cloud, "the handover of shop is not finished")
	f.expectRefusal("uninstall --dry-run", "the handover of shop is not finished")
	f.expectRefusal("migrate deployment/web -n shop --to home", "is being handed over")
	f.expectRefusal("migrate rollback move -n shop", "is being handed over")
	f.resumeBesideSecondRun()
	f.expectNative()
	f.kubectl(cloud, "-n shop scale deployment/web --replicas 3")
	f.spillway(handover("rollback", "shop"), "deployment/web has 3 replicas in the cloud", "Home runs shop again")
	if left := f.kubectl(cloud, "-n shop get deployments,statefulsets,cronjobs,services,pvc -o name"); left != "" {
		t.Errorf("the rollback has left:\n%s", left)
	}

	f.spillway(handover("start", "shop"))
	f.expectNative()
	f.startPod(cloud, "default", "control", "--expose", "--port", "8080", "--", "serve")
	checkNative := f.startLoad(cloud, "default", "http://control:8080")
	pods := f.pods(cloud, "shop")
	f.spillway(handover("finish", "shop"), "legacy/erp")
	f.expectRefusal(handover("rollback", "shop"), "cannot be undone")
	f.kubectl(cloud, "apply --server-side -f "+shopManifests) // the migration guide applies them client-side
	f.failToStartNatively()
	checkHome()
	checkTwin()
	f.handOverRelease()
	f.spillway("status", "Handed over to "+cloud+": blog, shop", "legacy/erp")
	acknowledged := checkRows()

	f.spillway("unpeer --dry-run "+cloud, "billing/api, legacy/erp")
	f.kubectl(home, "delete namespace billing legacy")
	f.spillway("unpeer "+cloud, "need no Service or network of home")
	if left := f.kubectl(cloud, "get services,serviceexports -A -l spillway.dev/handover-link -o name"); left != "" {
		t.Errorf("unpeer has left:\n%s", left)
	}
	for _, name := range f.Lab.Cluster(home).Components() {
		f.check(f.Lab.Cluster(home).Kill(t.Context(), name))
	}
	checkNative()
	if after := f.pods(cloud, "shop"); after != pods {
		t.Errorf("finish, kubectl apply or unpeer has restarted pods:\nbefore: %s\nafter:  %s", pods, after)
	}
	f.kubectl(cloud, "-n shop delete pods --all")
	f.expectRows(acknowledged)
	if after := f.kubectl(cloud, getDisks); after != disks {
		t.Errorf("the cloud has the disks %s, and had %s", after, disks)
	}
}

func (f *fixture) deploy() {
	f.kubectl(home, "apply --server-side -f "+shopManifests+" -f testdata/neighbors.yaml")
	f.eventually(home, "-n shop exec db-0 -- psql -h 127.0.0.1 -U postgres -c", "CREATE", "CREATE TABLE orders (id int); CREATE TABLE runs (job text)")
	for _, workload := range []string{"deployment/web", "statefulset/db", "statefulset/ring"} {
		f.kubectl(home, "-n shop rollout status --timeout 4m "+workload)
	}
	f.startPod(home, "billing", "api", "--", "serve")
}

// startWriter inserts numbered rows from home. The returned function stops it, and returns those that were acknowledged.
func (f *fixture) startWriter() (stop func() []string) {
	f.startPod(home, "legacy", "writer", "--command", "--", "sh", "-c", `i=0; while i=$((i+1)); do
		psql -q "host=db.shop user=postgres connect_timeout=3" -c "INSERT INTO orders VALUES ($i)" 2>/dev/null && echo $i; /app sleep 300ms; done`)
	return func() []string {
		read := func() []string { return strings.Fields(f.kubectl(home, "-n legacy logs writer")) }
		before := len(read())
		framework.Eventually(f, timeout, "the writer at home reaches the native database", func(context.Context) error {
			if len(read()) == before {
				return errors.New("it has no new row")
			}
			return nil
		})
		return read()
	}
}

func (f *fixture) expectRows(acknowledged []string) {
	const psql = "-n shop exec deployment/web -- psql -At -c"
	f.eventually(cloud, psql, "1", "SELECT 1")
	rows := strings.Fields(f.kubectl(cloud, psql, "SELECT id FROM orders"))
	if lost := slices.DeleteFunc(slices.Clone(acknowledged), func(id string) bool { return slices.Contains(rows, id) }); len(lost) > 0 {
		f.Errorf("DATA LOSS: the rows %v were acknowledged", lost)
	}

	runs := strings.Fields(f.kubectl(cloud, psql, "SELECT job FROM runs ORDER BY job"))
	f.Logf("the database has all %d acknowledged rows, and %d runs of the CronJob", len(acknowledged), len(runs))
	if len(runs) == 0 || len(slices.Compact(slices.Clone(runs))) != len(runs) {
		f.Errorf("the CronJob has never run, or twice: %v", runs)
	}
}

// killWhileDatabaseIsDown kills start when it has stopped the database at home.
func (f *fixture) killWhileDatabaseIsDown() {
	ctx, kill := context.WithCancel(f.Context())
	defer kill()

	ended := make(chan error)
	go func() {
		_, err := f.RunCLI(ctx, timeout, home, strings.Fields(handover("start", "shop"))...)
		ended <- err
	}()

	for {
		select {
		case err := <-ended:
			f.Log(err)
			if ctx.Err() == nil {
				f.Fatal("start has ended before it stopped the database")
			}
			return
		case <-time.After(50 * time.Millisecond):
			if set, err := f.Home.AppsV1().StatefulSets("shop").Get(ctx, "db", metav1.GetOptions{}); err == nil && *set.Spec.Replicas == 0 {
				kill()
			}
		}
	}
}

// resumeBesideSecondRun starts the command twice. One must be refused, and the other must complete the handover.
func (f *fixture) resumeBesideSecondRun() {
	outputs := make(chan string)
	for range 2 {
		go func() {
			out, _ := f.RunCLI(f.Context(), timeout, home, strings.Fields(handover("start", "shop"))...)
			outputs <- out
		}()
	}
	f.expectText(handover("start", "shop"), <-outputs+<-outputs, []string{"another handover command is running", "now runs shop"})
}

// expectNative checks that no pod of shop is left at home, and that native pods reach what twins have reached.
func (f *fixture) expectNative() {
	if pods := f.pods(home, "shop"); pods != "" {
		f.Errorf("home still has the pods %s", pods)
	}
	for _, url := range []string{"erp.legacy", "api.billing", "ring-0.ring:8080"} {
		f.eventually(cloud, "-n shop exec deployment/web -- /app get http://"+url, "")
	}
	f.eventually(home, "-n legacy exec probe -- /app get http://ring-1.ring.shop:8080", "ring-1")
}

// handOverRelease hands over a Helm release with an HPA and a NetworkPolicy, which runs at home without a Migration.
// The cloud's API server restarts meanwhile.
func (f *fixture) handOverRelease() {
	f.helm(home, "install blog testdata/chart --create-namespace --set title=first")
	f.kubectl(home, "label namespace blog spillway.dev/offload=enabled")
	refusal := f.expectRefusal(handover("start", "blog"), "networkpolicy/blog allows callers by label")
	cidrs := strings.Join(regexp.MustCompile(`[\d.]+/\d+`).FindAllString(refusal, -1), ",")
	f.helm(home, "upgrade blog testdata/chart --set title=second,cidrs={"+cidrs+"}")
	restarted := make(chan error, 1)
	go func() {
		_, err := f.try(f.kubectlPath, "--context", cloud, "wait", "--for=create", "namespace/blog", "--timeout=4m")
		restarted <- cmp.Or(err, f.Lab.Cluster(cloud).Restart(f.Context(), "kube-apiserver"))
	}()
	f.spillway(handover("start", "blog"))
	f.check(<-restarted)
	f.eventually(home, "-n legacy exec writer -- /app get http://blog.blog", "blog-")
	f.spillway(handover("finish", "blog"))
	f.eventually(home, "-n billing exec api -- /app get http://blog.blog", "blog-")

	pods := f.pods(cloud, "blog")
	const getTitle = "-n blog get configmap/blog -o jsonpath={.data.title}"
	f.helm(cloud, "upgrade blog testdata/chart --reuse-values --set title=third")
	f.eventually(cloud, getTitle, "third")
	f.helm(cloud, "rollback blog 2") // a revision from home
	f.eventually(cloud, getTitle, "second")
	f.eventually(cloud, "-n blog get hpa -o name", "blog")
	if after := f.pods(cloud, "blog"); after != pods {
		f.Errorf("Helm has restarted pods:\nbefore: %s\nafter:  %s", pods, after)
	}
}

// failToStartNatively gives manifests that the cloud rejects, and then some whose pod never becomes Ready.
func (f *fixture) failToStartNatively() {
	f.kubectl(home, "create namespace queue")
	f.kubectl(home, "apply -f testdata/queue.yaml")
	f.kubectl(home, "-n queue rollout status statefulset/queue --timeout 4m")
	text, err := os.ReadFile("testdata/queue.yaml")
	f.check(err)

	with := func(old, replacement string) string {
		file := filepath.Join(f.TempDir(), "queue.yaml")
		f.check(os.WriteFile(file, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600))
		return handover("start", "queue") + " --timeout 30s -f " + file
	}

	f.expectRefusal(with("containers:", "priorityClassName: gold\n      containers:"), "the cloud rejects statefulset/queue", "gold", "Nothing was changed")
	f.expectRefusal(with("[serve]", "[serve], readinessProbe: {tcpSocket: {port: 1}}"), "queue-0 to be Ready in the cloud", "was rolled back")
	f.kubectl(home, "-n queue wait --timeout 0 --for condition=Ready pod/queue-0")
}
