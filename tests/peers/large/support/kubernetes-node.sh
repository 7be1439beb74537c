#!/bin/sh
# Runs containerd, kube-proxy and a kubelet as the first process of new mount and pid namespaces, in
# the test's directory.
set -eu
here=$PWD
# The kubelet changes these kernel settings, so it gets copies of them.
for name in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys \
  kernel/keys/root_maxbytes; do
  cat "/proc/sys/$name" >"$here/${name##*/}"
  mount --bind "$here/${name##*/}" "/proc/sys/$name"
done
for path in /run /var/log /var/lib; do mount -t tmpfs none "$path"; done

mkdir -p cni root/bin root/tmp root/usr root/etc
# Each new pod gets the next address of this subnet.
cat >cni/0.conflist <<END
{"cniVersion":"0.3.1","name":"pods","plugins":[{"type":"ptp",
 "ipam":{"type":"host-local","subnet":"10.27.4.0/24","routes":[{"dst":"0.0.0.0/0"}]}}]}
END
cat >containerd.toml <<END
version = 2
root = "$here/containerd"
state = "/run/containerd"
[plugins."io.containerd.internal.v1.opt"]
path = "$here/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/muster:1"
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "$here/cni"
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDNS: [$1]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
failCgroupV1: false
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
makeIPTablesUtilChains: false
volumePluginDir: $here/volumes
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: { nodefs.available: "0%" }
authorization: { mode: AlwaysAllow }
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
END
containerd -c containerd.toml >containerd.log 2>&1 &

# One image, built from local files, contains Muster and also serves as the pause image.
busybox=$(command -v busybox)
cp bin/muster bin/kubectl "$busybox" root/bin/
ln -s ../bin root/usr/bin
for name in $("$busybox" --list); do [ -e "root/bin/$name" ] || ln -s busybox "root/bin/$name"; done
for library in $(ldd bin/muster bin/kubectl "$busybox" 2>/dev/null | grep -o '/[^ ]*\.so[^ ]*'); do
  cp --parents -L "$library" root/
done
tar -C root -cf layer.tar .
cat >config.json <<END
{"architecture":"$(dpkg --print-architecture)","os":"linux",
 "config":{"Entrypoint":["/bin/sleep","2147483647"],"Env":["PATH=/bin"]},
 "rootfs":{"type":"layers","diff_ids":["sha256:$(sha256sum layer.tar | cut -c1-64)"]}}
END
echo '[{"Config":"config.json","RepoTags":["localhost/muster:1"],"Layers":["layer.tar"]}]' >manifest.json
until ctr --timeout 1s version >/dev/null 2>&1; do sleep 0.5; done
tar -cf - config.json manifest.json layer.tar | ctr -n k8s.io images import -
# The zeros keep kube-proxy from changing kernel settings.
kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override node --conntrack-max-per-core 0 --oom-score-adj 0 \
  --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 >proxy.log 2>&1 &
kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --root-dir "$here/kubelet" --cert-dir "$here/kubelet-certs" \
  --hostname-override node --node-ip "$1"
