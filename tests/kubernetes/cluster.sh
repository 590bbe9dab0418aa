#!/usr/bin/env bash
# A complete Kubernetes on one machine, in its own user, mount, PID and network namespaces, without a route out.
# Root inside is an unprivileged ID outside, so it cannot change the host's control groups, sysctls or firewall.
#
#   cluster.sh DIR up                  start a cluster in the empty directory DIR; it ends when standard input is closed
#   cluster.sh DIR image BINARY NAME   load an image that is laid out like the last stage of the Containerfile
#   cluster.sh DIR run COMMAND...      run a command with the cluster's network, DNS and KUBECONFIG
#   cluster.sh DIR down                stop all its processes
#
# It needs root to write the ID maps, and the programs of tools.sh. All users must be able to reach DIR.
set -euo pipefail
dir=$1
tools=$(cd "$(dirname "$0")/../.." && pwd)/bin/kubernetes
first_id=300000
# These ranges are reserved for documentation, and exist only in the cluster's network namespace.
pods=192.0.2.0/24 host=192.0.2.1 services=198.51.100.0/24

retry() {
	for _ in {1..300}; do
		"$@" &>/dev/null && return
		sleep 1
	done
	"$@"
}

init_pid() { pgrep --uid $first_id --parent "$(cat "$dir/pid")"; }

ctr() {
	nsenter --target "$(init_pid)" --user --mount --pid --net \
		"$dir/tools/bin/ctr" --address "$dir/containerd.sock" --namespace k8s.io "$@"
}

# load_image NAME ROOT CONFIG loads the directory ROOT as an image with one layer, and deletes it.
load_image() {
	local work digest
	work=$(mktemp -d -p "$dir")
	chmod 755 "$2"
	tar -C "$2" --numeric-owner -cf "$work/layer.tar" .
	digest=$(sha256sum <"$work/layer.tar" | cut -d ' ' -f 1)
	printf '{"architecture":"%s","os":"linux","config":%s,"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
		"$(dpkg --print-architecture)" "$3" "$digest" >"$work/config.json"
	printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["layer.tar"]}]' "$1" >"$work/manifest.json"
	tar -C "$work" -c manifest.json config.json layer.tar | ctr images import -
	rm -r "$work" "$2"
}

image() {
	local root
	root=$(mktemp -d -p "$dir")
	install -m 755 "$1" "$root/dynamo"
	install -D -m 644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt"
	install -d -o 65532 -g 65532 "$root/data"
	install -d -o 65532 -g 65532 -m 1777 "$root/tmp"
	load_image "$2" "$root" \
		'{"User":"65532:65532","Env":["PATH=/"],"Entrypoint":["/dynamo"],"Cmd":["help"],"WorkingDir":"/data","Volumes":{"/data":{}}}'
}

# Each pod has a container that only keeps its namespaces alive.
load_pause_image() {
	local root
	root=$(mktemp -d -p "$dir")
	gcc -static -x c -o "$root/pause" - <<-END
		#include <signal.h>
		#include <unistd.h>
		int main(void) { signal(SIGTERM, _exit); for (;;) pause(); }
	END
	load_image pause:local "$root" '{"User":"65535:65535","Entrypoint":["/pause"]}'
}

write_configuration() {
	mkdir -p tools log cni var/{lib,log} volumes/v{1..20}
	openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=kubernetes -addext "subjectAltName=IP:$host" -keyout key.pem -out cert.pem
	openssl rand -hex 16 | tr -d '\n' >token
	echo "$(cat token),admin,admin,system:masters" >tokens.csv
	printf 'nameserver %s\nsearch cluster.local\noptions ndots:5\n' $host >resolv.conf
	cat >kubeconfig <<-END
		{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		 "clusters": [{"name": "test", "cluster": {"server": "https://$host:6443", "certificate-authority": "$dir/cert.pem"}}],
		 "users": [{"name": "test", "user": {"token": "$(cat token)"}}],
		 "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}
	END
	chmod 600 kubeconfig
	cat >containerd.toml <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
		grpc.address = "$dir/containerd.sock"
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "pause:local"
		disable_cgroup = true
		disable_apparmor = true
		restrict_oom_score_adj = true
		cni = {bin_dir = "$dir/tools/debian/usr/lib/cni", conf_dir = "$dir/cni"}
	END
	cat >cni/pods.conflist <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "hairpinMode": true,
		 "ipam": {"type": "host-local", "subnet": "$pods", "gateway": "$host", "routes": [{"dst": "$services"}]}}]}
	END
	cat >kubelet.yaml <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		featureGates: {KubeletInUserNamespace: true}
		containerRuntimeEndpoint: unix://$dir/containerd.sock
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		failSwapOn: false
		localStorageCapacityIsolation: false
		makeIPTablesUtilChains: false
		imageGCHighThresholdPercent: 100
		evictionHard: {memory.available: 0%}
		syncFrequency: 10s
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		clusterDNS: [$host]
		clusterDomain: cluster.local
	END
	# Tests add or override names in the file hosts. No query is forwarded.
	touch hosts
	cat >Corefile <<-END
		.:53 {
		  hosts $dir/hosts {
		    ttl 1
		    reload 1s
		    fallthrough
		  }
		  kubernetes cluster.local in-addr.arpa {
		    kubeconfig $dir/kubeconfig
		    ttl 30
		  }
		  cache 30
		}
	END
}

start() { "$@" &>"$dir/log/$1.log" </dev/null & }

# init is process 1 of the namespaces. When it ends, the kernel ends all other processes.
init() {
	[ $$ = 1 ] # anywhere else, the next lines would change the host
	cd "$dir"
	hostname machine
	mount -t tmpfs tmpfs /run
	mount --bind var/lib /var/lib
	mount --bind var/log /var/log
	mount --make-rshared /
	ip link set lo up
	ip link add pods address 02:00:00:00:00:01 type bridge
	ip address add $host/24 dev pods
	ip link set pods up
	ip route add $services dev pods
	echo 1 >/proc/sys/net/ipv4/ip_forward # belongs to this network namespace

	start etcd --data-dir etcd --unsafe-no-fsync
	start containerd --config containerd.toml
	start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $host --service-cluster-ip-range $services \
		--tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC \
		--service-account-issuer https://$host:6443 --service-account-key-file key.pem --service-account-signing-key-file key.pem \
		--kubelet-preferred-address-types InternalIP --feature-gates PodTopologyLabelsAdmission=true
	retry kubectl --kubeconfig kubeconfig get --raw /readyz
	start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file cert.pem \
		--service-account-private-key-file key.pem --flex-volume-plugin-dir "$dir/flex"
	start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
	start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $host --volume-plugin-dir "$dir/flex" \
		--resolv-conf "$dir/resolv.conf" --node-labels topology.kubernetes.io/zone=zone-a
	start kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --cluster-cidr $pods \
		--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
	start coredns -conf Corefile
	cat >/dev/null
}

print_volumes() {
	cat <<-END
		{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
		 "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
		 "allowVolumeExpansion": true, "volumeBindingMode": "WaitForFirstConsumer"}
	END
	for path in "$dir"/volumes/*; do
		cat <<-END
			{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "${path##*/}"},
			 "spec": {"storageClassName": "local", "capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": "$path"},
			 "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}}}
		END
	done
}

has_own_users() { [ "$(readlink "/proc/$1/ns/user")" != "$(readlink /proc/self/ns/user)" ]; }

# with_mounts is a prefix for a command in a new mount namespace. It gives the command the cluster's DNS, and
# the tools at a path that the unprivileged IDs can reach.
# shellcheck disable=SC2016
with_mounts=(sh -ec 'mount --bind "$1" "$2/tools"; mount --bind "$2/resolv.conf" /etc/resolv.conf; shift 2; exec "$@"' sh "$tools" "$dir")

up() {
	[ -z "$(ls -A "$dir")" ] # the directory changes its owner
	cp "$0" "$dir/cluster.sh"
	cd "$dir"
	write_configuration
	chown -R $first_id:$first_id .

	# The ID maps can be written only once a process is in the user namespace.
	unshare --user sleep 300 &>/dev/null &
	local holder=$!
	retry has_own_users $holder
	echo "0 $first_id 65536" >/proc/$holder/uid_map
	echo "0 $first_id 65536" >/proc/$holder/gid_map
	env -i PATH="/usr/sbin:/usr/bin" setsid unshare --mount "${with_mounts[@]}" nsenter --target $holder --user \
		unshare --mount --pid --net --uts --ipc --kill-child --mount-proc \
		env PATH="$dir/tools/bin:/usr/sbin:/usr/bin" HOME="$dir" bash cluster.sh "$dir" init &>log/init.log <&0 &
	echo $! >pid
	exec </dev/null
	retry ctr version
	kill $holder

	load_pause_image
	retry run kubectl wait --for condition=Ready node/machine --timeout 1m
	print_volumes | run kubectl create -f -
}

# The command is in the cluster's PID namespace, so that it ends with the cluster. It gets no credentials
# or proxies from the environment.
run() {
	nsenter --target "$(init_pid)" --net --pid unshare --mount-proc "${with_mounts[@]}" \
		env -i PATH="$tools/bin:$PATH" HOME="$dir/home" KUBECONFIG="$dir/kubeconfig" "$@"
}

down() {
	local pid
	if pid=$(init_pid); then
		kill -KILL "$pid"
		retry test ! -e "/proc/$pid"
	fi
}

case ${2:-} in
up | image | run | down | init) "${@:2}" ;;
*)
	echo "usage: $0 DIR up | image BINARY NAME | run COMMAND... | down" >&2
	exit 2
	;;
esac
