/** Runs a pool and the Helm chart on a real Kubernetes API server, kubelet and containerd. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { copyFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { ControllerStateView } from '../../../src/core/high-availability/api.ts';
import { observe } from '../../support/pools.ts';
import { startPostgres } from '../../support/postgres.ts';
import { until } from '../../support/until.ts';
import { address, privateNetwork } from './support/private-network.ts';

const network = await privateNetwork((at) => ({ KUBECONFIG: join(at, 'kubeconfig') }));
const { directory, run, muster } = network;
const { json, pool, submit, running, nodeNames } = observe(network);
const postgres = await startPostgres({ host: address, wrapper: network.wrapper });
after(async () => {
  await network.stop();
  await postgres.stop();
});
const write = (name: string, content: string | Buffer) => writeFile(join(directory, name), content);
const words = (text: string) => text.split(/\s+/);

test('Kubernetes and Muster start', async () => {
  const cluster = { server: 'https://127.0.0.1:6443', 'insecure-skip-tls-verify': true };
  const kubeconfig = {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': 'test',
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
  await run('mkdir', 'hosts');
  network.serve(
    'dns',
    ...words(`dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/
      --hostsdir=${directory}/hosts --bind-interfaces --listen-address=${address}`),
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
      --controllers=statefulset,serviceaccount,root-ca-cert-publisher,persistentvolume-binder,endpointslice,garbagecollector`),
  );
  await network.ready('manager', async () => /default/.test(await run('kubectl', 'get', 'sa')));
  await network.ready('node', async () => / Ready /.test(await run('kubectl', 'get', 'nodes')));
});

test('workers run as pods, and the deletion of a pod costs its task no retry', async () => {
  await muster(
    ...words(`pools add k8s --provider kubernetes --sandbox off --max 1 --memory 1g --image localhost/muster:1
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

const chart = fileURLToPath(new URL('../../../deploy/helm/muster', import.meta.url));
const kubectl = (text: string) => run('kubectl', ...words(text));

/** Creates an empty volume for the claim of a pod. */
async function createVolume(name: string): Promise<void> {
  const path = join(directory, `volume-${name}`);
  await run('install', '-d', '-o', '1000', path);
  const spec = {
    capacity: { storage: '10Gi' },
    accessModes: ['ReadWriteOnce'],
    hostPath: { path },
    claimRef: { namespace: 'default', name: `data-${name}` },
  };
  const volume = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec };
  await write('volume.json', JSON.stringify(volume));
  await kubectl('create -f volume.json');
}

/** Installs the chart, and publishes the names of its Services as the cluster's DNS server would. */
async function install(name: string, values: object, pods = [`${name}-0`]): Promise<void> {
  for (const pod of pods) await createVolume(pod);
  const common = { image: 'localhost/muster:1', pool: { max: 1, memory: '1g' } };
  await write('values.json', JSON.stringify({ ...common, ...values }));
  await run('helm', 'lint', '--strict', chart, '--values=values.json');
  await run('helm', 'install', name, chart, '--values=values.json');
  const hosts =
    '{range .items[*]}{.spec.clusterIP} {.metadata.name}.default.svc.cluster.local{"\\n"}{end}';
  await write(`hosts/${name}`, await run('kubectl', 'get', 'services', `-o=jsonpath=${hosts}`));
}

/** Like `until`, but a failure includes the logs of the release's pods. */
function untilInPod<T>(name: string, what: string, check: () => Promise<T | false | undefined>) {
  return until(what, check).catch(async (cause: unknown) => {
    const logs = await kubectl(`logs --tail=30 --prefix -l app.kubernetes.io/instance=${name}`);
    throw new Error(logs, { cause });
  });
}

test('the chart rejects incomplete and unknown values', async () => {
  const template = (values: string) => run('helm', 'template', 'a', chart, `--set=${values}`);
  await assert.rejects(template('controller.enabled=true'), /image is not set/);
  await assert.rejects(template('image=a'), /exactly one of/);
  await assert.rejects(template('image=a,controller.enabled=true,pool.maximum=1'), /maximum/);
  const several = 'image=a,controller.enabled=true,controller.replicas=2';
  await assert.rejects(template(several), /need PostgreSQL/);
  await assert.rejects(
    template(`${several},controller.postgresSecret=a,controller.advertise={a.example.org}`),
    /its own address/,
  );
  for (const field of ['node.podSpec.securityContext', 'pool.podSpec.restartPolicy'])
    await assert.rejects(template(`image=a,controller.enabled=true,${field}=x`), /cannot set/);
});

test('the chart joins a cluster, and its service account starts a worker that runs a task', async () => {
  const [code = ''] = /muster1(-\w+)+/.exec(await muster('nodes', 'invite', '--quiet')) ?? [];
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
  assert.match((await show()).node, /^own-(?!0$)/);
  await inPod('pools remove own');
  await run('helm', 'uninstall', 'own');
});

const controllerPods = ['ha-0', 'ha-1', 'ha-2'];
const musterIn = (pod: string, text: string) => kubectl(`exec ${pod} -- muster ${text}`);
const jsonIn = async (pod: string, text: string) =>
  JSON.parse(await musterIn(pod, `${text} --format json`));
let taskId = '';

/** Resolves with the leader's name once the pods are healthy controllers at their current addresses. */
function healthyLeader(pods = controllerPods): Promise<string> {
  return untilInPod('ha', 'all controllers are healthy', async () => {
    const controllers: ControllerStateView[] = await jsonIn('ha-1', 'controllers list');
    const addresses = await kubectl(`get pods ${pods.join(' ')} -o=jsonpath={..status.podIP}`);
    assert.deepEqual(
      controllers.map(({ name, https, problem }) => `${name} ${problem ?? https}`).toSorted(),
      words(addresses).map((ip, at) => `${pods[at]} ${ip}:7443`),
    );
    assert.equal((await jsonIn('ha-1', 'status')).controllers.survives_failure, true);
    return controllers.find(({ leader }) => leader)?.name;
  });
}

/** Waits for new output of the task, which proves that its worker is connected to the leader. */
async function assertTaskContinues(pod: string): Promise<void> {
  const logs = () => musterIn(pod, `logs ${taskId}`);
  const before = await untilInPod('ha', 'the log is readable', logs);
  await untilInPod('ha', 'the log grows', async () => (await logs()).length > before.length);
  const { state, attempt } = await jsonIn(pod, `tasks show ${taskId}`);
  assert.deepEqual([state, attempt], ['running', 1]);
}

test('the chart runs three controllers on PostgreSQL', async () => {
  const url = new URL(postgres.url(await postgres.createDatabase()));
  url.password = postgres.password;
  await kubectl(`create secret generic postgres --from-literal=url=${url.href}`);
  const controller = { enabled: true, replicas: 3, postgresSecret: 'postgres' };
  const node = { env: { MUSTER_CONTROLLERS_LEASE: '10s' } };
  await install('ha', { controller, node }, controllerPods);
  await healthyLeader();
  await untilInPod('ha', 'the pool is added', () => musterIn('ha-1', 'pools show ha'));
  taskId = (await musterIn('ha-1', 'run --detach --quiet --no-stdin -- watch -n1 date')).trim();
  await assertTaskContinues('ha-1');
  const account = '--as=system:serviceaccount:default:ha';
  await assert.rejects(kubectl(`get secret postgres ${account}`), /Forbidden/);
  await assert.rejects(kubectl(`auth can-i create pods/other --subresource=exec ${account}`), {
    stdout: 'no\n',
  });
});

test('the CLI, curl and Python reach the controllers through the Services', async () => {
  const key = (await musterIn('ha-1', 'keys create --name client --role viewer --quiet')).trim();
  const env = (host: string) => `env MUSTER_SERVER=https://${host}:7443 MUSTER_API_KEY=${key}`;
  const tasks = await kubectl(`exec ha-1 -- ${env('ha.default.svc')} muster tasks list --quiet`);
  assert.equal(tasks.trim(), taskId);

  await write('ca.pem', await musterIn('ha-1', 'ca show --pem'));
  const client = fileURLToPath(new URL('../../../clients/python', import.meta.url));
  const script = `import muster; print(muster.connect().tasks.get("${taskId}").id)`;
  // The Service `ha` can select any controller, so each one is also tested through its own Service.
  for (const service of ['ha', ...controllerPods]) {
    const ip = await kubectl(`get service ${service} -o=jsonpath={.spec.clusterIP}`);
    const body = await run(
      ...words(`curl -sS --fail --cacert ca.pem --connect-to ::${ip}: --oauth2-bearer ${key}
        https://localhost:7443/api/v1/tasks/${taskId}`),
    );
    assert.equal(JSON.parse(body).data.state, 'running');
    const id = await run(...words(env(ip)), `PYTHONPATH=${client}`, 'python3', '-Bc', script);
    assert.equal(id.trim(), taskId);
  }
});

test('workers have no access to the controllers, whose logs contain no join code', async () => {
  const { node: worker } = await jsonIn('ha-1', `tasks show ${taskId}`);
  const token = '/var/run/secrets/kubernetes.io/serviceaccount/token';
  await kubectl(`exec ha-1 -- test -e ${token}`);
  await kubectl(`exec --namespace=ha-workers ${worker} -- test ! -e ${token}`);
  const account = '--as=system:serviceaccount:ha-workers:default';
  await assert.rejects(kubectl(`exec ${account} ha-1 -- true`), /Forbidden/);
  for (const pod of controllerPods) assert.doesNotMatch(await kubectl(`logs ${pod}`), /muster1-/);
});

test('another controller takes over when the pod of the leader is deleted', async () => {
  const leader = await healthyLeader();
  // The cordon keeps the pod from returning before another controller has taken over.
  await kubectl('cordon node');
  await kubectl(`delete pod ${leader}`);
  await assertTaskContinues(leader === 'ha-1' ? 'ha-2' : 'ha-1');
  await kubectl('uncordon node');
  await healthyLeader();
});

test('controllers and workers reconnect after all controllers get new addresses at once', async () => {
  await kubectl(`delete pod --grace-period=1 ${controllerPods.join(' ')}`);
  await assertTaskContinues(await healthyLeader());
});

test('the first pod joins the existing cluster after it has lost its volume', async () => {
  await musterIn('ha-1', 'pools remove ha');
  await kubectl('cordon node');
  await kubectl('delete pod ha-0');
  await untilInPod('ha', 'there is a leader', () => musterIn('ha-1', 'controllers list'));
  await musterIn('ha-1', 'controllers remove ha-0');
  await musterIn('ha-1', 'nodes remove --yes ha-0');
  await run('find', 'volume-ha-0', '-mindepth', '1', '-delete');
  // While the pod cannot obtain a join code, it must not create a second cluster.
  await write('binding.json', await kubectl('get rolebinding ha-join -o json'));
  await kubectl('delete rolebinding ha-join');
  await kubectl('uncordon node');
  await untilInPod('ha', 'the pod refuses to start', async () =>
    /another controller is using this database/.test(await kubectl('logs ha-0')),
  );
  await kubectl('create -f binding.json');
  await healthyLeader();
  await untilInPod('ha', 'the pool is added', () => musterIn('ha-1', 'pools show ha'));
});

test('upgrades lower and raise the number of controllers', async () => {
  await musterIn('ha-1', 'controllers transfer ha-1');
  await until('ha-1 is the leader', async () => (await healthyLeader()) === 'ha-1');
  await musterIn('ha-1', 'controllers remove ha-2');
  await run('helm', 'upgrade', 'ha', chart, '--reuse-values', '--set=controller.replicas=2');
  await kubectl('rollout status statefulset/ha --timeout=5m');
  await healthyLeader(['ha-0', 'ha-1']);
  await musterIn('ha-1', 'nodes remove --yes ha-2');

  await run('find', 'volume-ha-2', '-mindepth', '1', '-delete');
  await run('helm', 'upgrade', 'ha', chart, '--reuse-values', '--set=controller.replicas=3');
  await kubectl('rollout status statefulset/ha --timeout=5m');
  await healthyLeader();
});
