/** Runs a pool on a real Kubernetes API server with a scheduler, a kubelet and containerd. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { copyFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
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
      --disable-admission-plugins=ServiceAccount,TaintNodesByCondition`),
  );
  const unshare = 'unshare --mount --pid --fork --kill-child --mount-proc sh node.sh';
  network.serve('node', ...words(unshare), address);
  await muster('up', '--detach', '--name', 'main', '--bind', address);
  await network.ready('api', async () => (await run('kubectl', 'get', '--raw=/readyz')) === 'ok');
  const scheduler = 'kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0';
  network.serve('scheduler', ...words(scheduler));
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
