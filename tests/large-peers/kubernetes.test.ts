/** Runs a pool and the Helm chart on a real Kubernetes API server, kubelet and containerd. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { copyFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { observe } from '../support/pools.ts';
import { until } from '../support/until.ts';
import { address, privateNetwork } from './support/private-network.ts';

const network = await privateNetwork((at) => ({ KUBECONFIG: join(at, 'kubeconfig') }));
const { directory, run, muster } = network;
const { json, pool, submit, running, nodeNames } = observe(network);
after(() => network.stop());
const write = (name: string, content: string | Buffer) => writeFile(join(directory, name), content);
const words = (text: string) => text.split(/\s+/);

test('Kubernetes and Muster start', async () => {
  const cluster = { server: 'https://127.0.0.1:6443', 'insecure-skip-tls-verify': true };
  const kubeconfig = {
    ...{ apiVersion: 'v1', kind: 'Config', 'current-context': 'test' },
    clusters: [{ name: 'test', cluster }],
    users: [{ name: 'test', user: { token: 'test-token' } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
  };
  await write('kubeconfig', JSON.stringify(kubeconfig));
  await write('tokens.csv', 'test-token,admin,admin,system:masters\n');
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  await write('sa.key', privateKey.export({ type: 'pkcs1', format: 'pem' }));
  await copyFile(
    new URL('support/kubernetes-node.sh', import.meta.url),
    join(directory, 'node.sh'),
  );
  // The user `nobody` may be unable to reach the directory in which kubectl is installed.
  await run('sh', '-c', 'cp "$(command -v kubectl)" bin/');
  await write('k8s.env', `PATH=${directory}/bin\nKUBECONFIG=${directory}/kubeconfig\n`);
  await write('pod.json', JSON.stringify({ hostNetwork: true }));

  network.serve('etcd', 'etcd', '--data-dir=etcd');
  network.serve(
    'api',
    ...words(`kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs
      --advertise-address=${address} --token-auth-file=tokens.csv --authorization-mode=RBAC
      --service-cluster-ip-range=10.27.3.0/24 --service-account-key-file=sa.key
      --service-account-signing-key-file=sa.key --service-account-issuer=https://test
      --kubelet-preferred-address-types=InternalIP
      --disable-admission-plugins=TaintNodesByCondition`),
  );
  const unshare = 'unshare --mount --pid --fork --kill-child --mount-proc sh node.sh';
  network.serve('node', ...words(unshare), address);
  await muster('up', '--detach', '--name', 'main', '--bind', address);
  await network.ready('api', async () => (await run('kubectl', 'get', '--raw=/readyz')) === 'ok');
  const scheduler = 'kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0';
  network.serve('scheduler', ...words(scheduler));
  network.serve(
    'manager',
    ...words(`kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
      --root-ca-file=certs/apiserver.crt --flex-volume-plugin-dir=volumes
      --controllers=statefulset,serviceaccount,root-ca-cert-publisher,persistentvolume-binder`),
  );
  await network.ready('manager', async () => /default/.test(await run('kubectl', 'get', 'sa')));
  await network.ready('node', async () => / Ready /.test(await run('kubectl', 'get', 'nodes')));
});

test('workers run as pods, and the deletion of a pod costs its task no retry', async () => {
  await muster(
    ...words(`pools add k8s --provider kubernetes --max 1 --memory 1g --image localhost/muster:1
      --env-from k8s.env --pod-spec pod.json -- --namespace default`),
  );
  const id = await submit('--on', 'pool=k8s', '--', 'sleep', '600');
  await until('a worker joins or fails', async () => {
    const { workers, last_failure: failure } = await pool('k8s');
    return failure !== null || workers[0]?.state === 'running';
  });
  assert.equal((await pool('k8s')).last_failure, null);
  const { node: worker } = await running(id);
  const node = await json('nodes', 'show', worker ?? '');
  assert.deepEqual([node.cpus, node.memory_bytes], [1, 2 ** 30]);
  assert.doesNotMatch(await run('kubectl', 'get', 'pods', '-o', 'json'), /muster1-/);

  await run('kubectl', 'delete', 'pod', worker ?? '', '--wait=false');
  await running(id, 2);
  assert.equal((await json('tasks', 'show', id)).attempts[0].state, 'returned');

  await muster('pools', 'remove', 'k8s');
  assert.deepEqual(await nodeNames(), ['main']);
  await until(
    'no pod or secret is left',
    async () => (await run('kubectl', 'get', 'pods,secrets', '-o', 'name')) === '',
  );
});

const chart = fileURLToPath(new URL('../../deploy/helm/muster', import.meta.url));
const kubectl = (text: string) => run('kubectl', ...words(text));

/** Installs the chart with a volume. This cluster has no pod network, so the pods use the host's. */
async function install(name: string, values: object): Promise<void> {
  const path = join(directory, `volume-${name}`);
  await run('install', '-d', '-o', '1000', path);
  const spec = {
    ...{ capacity: { storage: '10Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path } },
    claimRef: { namespace: 'default', name: `data-${name}-0` },
  };
  const volume = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec };
  await write('volume.json', JSON.stringify(volume));
  await kubectl('create -f volume.json');
  const podSpec = { hostNetwork: true };
  const env = {
    ...{ KUBERNETES_SERVICE_HOST: address, KUBERNETES_SERVICE_PORT: 6443 },
    ...('join' in values && { MUSTER_BIND: '127.0.0.1', MUSTER_HTTP_PORT: '0' }),
    ...('controller' in values && { MUSTER_BIND: address }),
    MUSTER_GATEWAY_PORT: '0',
  };
  const common = {
    image: 'localhost/muster:1',
    node: { env, podSpec },
    pool: { max: 1, memory: '1g', podSpec, podSecurity: 'privileged' },
  };
  await write('values.json', JSON.stringify({ ...common, ...values }));
  await run('helm', 'lint', '--strict', chart, '--values=values.json');
  await run('helm', 'install', name, chart, '--values=values.json');
}

/** Like `until`, but a failure includes the log of the release's pod. */
async function untilInPod(name: string, what: string, check: () => Promise<unknown>) {
  await until(what, check).catch(async (cause: unknown) => {
    throw new Error(await kubectl(`logs --tail=30 ${name}-0`), { cause });
  });
}

test('the chart rejects incomplete and unknown values', async () => {
  const template = (values: string) => run('helm', 'template', 'a', chart, `--set=${values}`);
  await assert.rejects(template('controller.enabled=true'), /image is not set/);
  await assert.rejects(template('image=a'), /exactly one of/);
  await assert.rejects(template('image=a,controller.enabled=true,pool.maximum=1'), /maximum/);
  for (const field of ['node.podSpec.securityContext', 'pool.podSpec.restartPolicy'])
    await assert.rejects(template(`image=a,controller.enabled=true,${field}=x`), /cannot set/);
});

test('the chart joins a cluster, and its service account starts a worker that runs a task', async () => {
  const [code = ''] = /muster1(-\w+)+/.exec(await muster('nodes', 'invite')) ?? [];
  await write('code', code);
  await kubectl('create secret generic join --from-file=code');
  await install('site', { join: { existingSecret: 'join' } });
  await untilInPod('site', 'the pool is added', () =>
    muster(...words('pools add site --node site')),
  );
  const id = await submit('--on', 'pool=site', '--', 'sleep', '600');
  assert.match((await running(id)).node ?? '', /^site-/);
  const account = '--as=system:serviceaccount:default:site';
  await assert.rejects(kubectl(`get secret join ${account}`), /Forbidden/);
  await muster('pools', 'remove', 'site');
  await run('helm', 'uninstall', 'site');
});

test('the chart creates a cluster whose pool runs a task', async () => {
  await muster('down', '--kill-tasks');
  await install('own', { controller: { enabled: true } });
  const inPod = (text: string) => kubectl(`exec own-0 -- muster ${text}`);
  await untilInPod('own', 'the pool is added', () => inPod('pools show own'));
  // The controller's own pod must not take the task, because it has no sandbox.
  const id = (await inPod('run --detach --quiet --no-stdin -- true')).trim();
  const show = async () => JSON.parse(await inPod(`tasks show ${id} --format json`));
  await untilInPod('own', 'the task ends', async () => (await show()).state === 'completed');
  assert.match((await show()).node, /^own-/);
});
