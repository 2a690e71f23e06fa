#!/usr/bin/env bash
# Installs the Debian packages that real nodes and their tests need. Clusters with simulated nodes need none of them.
#
#   prerequisites.sh            everything
#   prerequisites.sh --quiet    only what the demo needs, and a word only when something is missing
#
# These lists are the only ones: command or pattern of its path, the packages that hold it, and what needs it.
set -euo pipefail
nodes=(
	"ip|iproute2|network namespaces, bridges and routes between nodes"
	"nft|nftables|the nodes and the portmap plug-in write nftables rules"
	"xtables-nft-multi|iptables|kube-proxy writes iptables rules"
	"nsenter|util-linux|programs enter the namespaces of a node"
	"mount|mount|each node has its own mounts"
	"gcc|gcc libc6-dev|runc, which starts containers, is partly written in C"
)
storage=(
	"mkfs.ext4|e2fsprogs|the CSI driver formats and grows ext4 volumes"
	"mkfs.xfs|xfsprogs|the CSI driver formats and grows XFS volumes"
	"/usr/lib/postgresql/*/bin/pg_checksums|postgresql|its programs go into an image; no database is created or started on this machine"
	"rsync|rsync|it judges copies of volumes, and is the baseline of their benchmark"
)
tests=(
	"crun|crun|it starts containers with a fraction of the work that runc does"
	"curl|curl|the scenarios of the tunnel read what agents report"
	"sysctl|procps|the tests of the tunnel set up networks"
	"qemu-system-x86_64|qemu-system-x86|a test starts a machine whose kernel has WireGuard; it is skipped without"
	"chromium|chromium|a test opens the dashboard in it"
	"chromedriver|chromium-driver|that test controls Chromium through it"
	"/usr/share/fonts/*/inter/Inter*|fonts-inter|the dashboard's font, for that test and for screenshots"
)
wanted=("${nodes[@]}")
quiet=yes
if [ "${1:-}" != --quiet ]; then
	wanted+=("${storage[@]}" "${tests[@]}")
	quiet=
elif command -v apt-get >/dev/null; then # elsewhere the demo leaves out the database
	wanted+=("${storage[@]}")
fi

PATH=$PATH:/usr/sbin:/sbin
packages=()
reasons=
for line in "${wanted[@]}"; do
	IFS='|' read -r program names why <<<"$line"
	command -v "$program" >/dev/null && continue
	[[ $program == /* ]] && compgen -G "$program" >/dev/null && continue
	read -ra names <<<"$names"
	packages+=("${names[@]}")
	reasons+=$'\n'"  ${names[*]}: $why"
done
if [ ${#packages[@]} -eq 0 ]; then
	[ -n "$quiet" ] || echo "prerequisites: everything that real nodes need is installed"
	exit 0
fi
if [ "$(id -u)" -ne 0 ]; then
	echo "prerequisites: missing for real nodes: ${packages[*]}. Run as root: apt-get install ${packages[*]}. Without them nodes are simulated."
	exit 0
fi
if ! command -v apt-get >/dev/null; then
	echo "prerequisites: missing for real nodes: ${packages[*]} (names of Debian). There is no apt-get here: install them with this system's package manager. Without them nodes are simulated."
	exit 0
fi
echo "prerequisites: installing ${packages[*]}$reasons"
export DEBIAN_FRONTEND=noninteractive
# Only the downloads have a limit: a package that is half installed is worse than a missing one.
apt=(apt-get -o Acquire::Retries=1 -o Acquire::http::Timeout=15 -o Acquire::https::Timeout=15 -o DPkg::Lock::Timeout=60)
log=$(mktemp)
no_database=/etc/postgresql-common/createcluster.d/spillway-lab.conf
trap 'rm -f "$log" "$no_database"' EXIT
# Debian's package creates and starts a database, unless it is told otherwise.
if [[ " ${packages[*]} " == *" postgresql "* ]]; then
	mkdir -p "${no_database%/*}"
	echo 'create_main_cluster = false' >"$no_database"
fi
install() {
	timeout --foreground 120 "${apt[@]}" update -q &&
		timeout --foreground 600 "${apt[@]}" install -q -y --no-install-recommends --download-only "${packages[@]}" &&
		"${apt[@]}" install -q -y --no-install-recommends "${packages[@]}"
}
if [ -z "$quiet" ]; then
	install
elif ! install >"$log" 2>&1; then
	grep '^[EW]: ' "$log" | head -n 3 || true
	echo "prerequisites: still missing: ${packages[*]}. Without them nodes are simulated. Try again with: make prerequisites"
	exit 1
fi
echo "prerequisites: installed ${packages[*]}"
