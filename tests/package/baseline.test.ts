/**
 * Enforces docs/reference/compatibility.md. A build of the baseline commit creates a cluster and its backups,
 * which the current version then upgrades and restores. The tests build on each other.
 */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { chmodSync, cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { startPebble } from '../../src/apps/gateway/testing/pebble.ts';
import { signExecutable } from '../../src/cluster/install/signed-file.ts';
import { collectionNames } from '../../src/domain/cluster/collection-names.ts';
import { makeImage } from '../support/images.ts';
import { builtExecutable } from '../support/muster-program.ts';
import { startRegistry } from '../support/test-registry.ts';
import { until } from '../support/until.ts';
import { buildBaseline } from './baseline/build.ts';
import { listedValues, storedFields } from './baseline/contents.ts';
import {
  apiUrl,
  controllerAddress,
  exemptions,
  password,
  populate,
  signIn,
} from './baseline/populate.ts';
import { installation } from './installation.ts';

const directory = mkdtempSync(join(tmpdir(), 'muster-baseline-'));
// The service users run the executables.
chmodSync(directory, 0o755);
const baseline = join(directory, 'baseline');
const current = join(directory, 'current');
/** The machines and their files. */
const site = join(directory, 'site');
mkdirSync(site);
const nas = installation(site, 'nas', controllerAddress);
const pi = installation(site, 'pi', '127.0.80.2');
const retired = installation(site, 'retired', '127.0.80.3');

const pebble = await startPebble(controllerAddress, { host: controllerAddress, port: 80 });
after(() => pebble.stop());
const registry = await startRegistry({ after }, await makeImage({ after }, { isOci: true }));
const publicCa = join(directory, 'public-ca.pem');
writeFileSync(publicCa, pebble.rootPem);

const requiredCollections = collectionNames.filter((name) => !(name in exemptions));
const manualBackupBy = (executable: string) => `${executable}.backup`;
const json = async (command: string) =>
  JSON.parse(await nas.run(`${command} --format json 2>/dev/null`));
const versionOf = async (executable: string): Promise<string> =>
  (await json(`${executable} version`)).muster;
const stopMachines = () =>
  Promise.allSettled([retired, pi, nas].map(({ run }) => run('muster down --kill-tasks')));

async function createCluster(executable: string): Promise<void> {
  for (const { path } of [nas, pi, retired]) cpSync(executable, path);
  mkdirSync(nas.home);
  writeFileSync(
    join(nas.home, 'muster.toml'),
    `[acme]\ndirectory = "${pebble.directoryUrl}"\nca_file = "${pebble.caFile}"\n`,
  );
  await nas.run('muster up --detach');
  for (const worker of [pi, retired])
    await worker.run(`muster join ${(await json('muster nodes invite')).code} --detach`);
  await retired.run('muster down');
  await populate(nas, registry.name);
  await untilServing();
  await nas.run(`muster admin backup ${manualBackupBy(executable)}`);
}

/** Waits until a client gets a file from the worker's service, with the certificate from ACME. */
async function untilServing(): Promise<void> {
  await until(
    'both nodes are online',
    async () => (await json('muster status')).nodes.online === 2,
  );
  await nas.run('muster wait web shop');
  const request = `curl -fsS --cacert ${publicCa} --connect-to ::${controllerAddress}: https://web.example.net/in.txt`;
  await until('web responds', async () => (await nas.run(request)) === 'input\n');
}

async function assertCredentialsWork(): Promise<void> {
  const request = `curl -fsS --cacert ca.pem ${apiUrl}/status`;
  await nas.run(`${request} -b cookies; ${request} -H "X-API-Key: $(cat ci.key)"`);
  assert.match(await nas.fail(`${request} -H "X-API-Key: $(cat old.key)"`), /401/);
  await nas.run(signIn('/dev/null'));
  assert.equal(
    await nas.run(
      `muster run -q --on nas --secret TOKEN -- sh -c 'test "$TOKEN" = hunter2 && echo equal'`,
    ),
    'equal\n',
  );
}

const shopFiles = () =>
  nas.run('muster exec shop-db -- cat /data/row /uploads/photo /run/secrets/token');

const servedUri = async (address: string) =>
  /URI:(muster:\D+?)[0-9a-f]{32}/.exec(
    await nas.run(
      `openssl s_client -connect ${address}:7443 -CAfile ca.pem -verify_return_error </dev/null 2>/dev/null | openssl x509 -noout -ext subjectAltName`,
    ),
  )?.[1];

async function loseController(): Promise<void> {
  await stopMachines();
  rmSync(nas.home, { recursive: true });
}

describe('a cluster that the baseline has created', () => {
  let listed: ReadonlySet<string>;
  /** Fields may be added. The controller learns some values from its nodes, after they have reconnected. */
  const untilListedAsBefore = () =>
    until('the API lists every earlier value', async () => {
      assert.deepEqual([...listed.difference(await listedValues(nas))], []);
      return true;
    });

  before(async () => {
    cpSync(builtExecutable ?? assert.fail('run this file with npm run test:system'), current);
    await buildBaseline(baseline);
    const key = generateKeyPairSync('ed25519').privateKey;
    for (const path of [baseline, current])
      await signExecutable(path, { platform: 'linux-x64', version: await versionOf(path) }, key);
    await createCluster(baseline);
    await nas.run(`cp "$(ls ${pi.home}/backups/*.age | tail -n 1)" automatic.tar.gz.age`);
    listed = await listedValues(nas, { isBaseline: true });
  });
  after(async () => {
    await stopMachines();
    rmSync(directory, { recursive: true, force: true });
  });

  test('has a record in every collection that is not exempt', () => {
    const stored = storedFields(manualBackupBy(baseline));
    assert.deepEqual(
      requiredCollections.filter((name) => !stored.has(name)),
      [],
    );
  });

  test('lists the same after the upgrade of its nodes, whose work continues', async () => {
    await Promise.all(
      [nas, pi].map(({ run }) => run(`muster upgrade ${current}; muster down; muster up --detach`)),
    );
    await untilServing();
    for (const name of ['nas', 'pi'])
      assert.equal((await json(`muster nodes show ${name}`)).version, await versionOf(current));
    await untilListedAsBefore();
    const { state, attempt } = await json('muster tasks show long');
    assert.deepEqual({ state, attempt }, { state: 'running', attempt: 1 });
    assert.equal(await nas.run('muster mem read "$(cat region)" --length 5'), 'kept\n');
  });

  test('runs work on its volumes', async () => {
    await nas.run(
      'muster run --on pi --volume notes:/notes --input in.txt --output both -- sh -c "cat in.txt /notes/file >both"',
    );
    assert.equal(await nas.run('cat both'), 'input\nnote\n');
    await nas.run('muster restart web; muster backup notes --to nas');
    await untilServing();
  });

  test('accepts the earlier credentials, and the earlier command line', async () => {
    await assertCredentialsWork();
    await nas.run(`for command in status ps nodes services volumes; do ${baseline} $command; done`);
    assert.equal(await nas.run(`${baseline} run -q -- echo works`), 'works\n');
  });

  test('gets certificates that Go accepts from the same CA, and still replicates regions', async () => {
    for (const address of [controllerAddress, '127.0.80.2'])
      await until(
        `${address} has renewed`,
        async () => (await servedUri(address)) === 'muster://node/',
      );
    await untilServing();
    await assertCredentialsWork();
    // The memory processes are still those of the baseline, because they hold regions.
    await nas.run(`region=$(muster mem alloc 1m --replicas 2 --lease 1h -q)
      echo copied | muster mem write "$region"; muster mem free "$region"`);
  });

  test('runs the work that was waiting, and has the results of finished work', async () => {
    await nas.run('muster stop long; muster wait next; slurm/scontrol release 1; muster wait 1');
    assert.equal(await nas.run('muster logs next'), 'input\n3000000\n');
    assert.equal(
      await nas.run('muster fetch -q copy --into fetched >/dev/null; cat fetched/out.txt'),
      'input\n',
    );
  });

  test('undoes the earlier restore, and restores the earlier snapshot', async () => {
    await nas.run('muster restore shop --undo --yes');
    assert.equal(await shopFiles(), 'replaced\ncat\ns3cret\n');
    await nas.run('muster restore shop --yes');
    assert.equal(await shopFiles(), 'saved\ncat\ns3cret\n');
  });

  for (const [kind, source] of Object.entries({
    manual: manualBackupBy(baseline),
    automatic: 'automatic.tar.gz.age --key-file recovery.key',
  })) {
    test(`returns from the ${kind} backup of its controller`, async () => {
      await loseController();
      await nas.run(`muster admin restore ${source}; muster up --detach`);
      await assertCredentialsWork();
      assert.equal(await nas.run('muster services list -q'), 'shop-db\nweb\n');
    });
  }

  test('has an application backup that a new cluster restores', async () => {
    await loseController();
    await nas.run(`rm -r shop nas/config; muster up --detach
      echo ${password} | muster secrets set RESTIC_PASSWORD
      muster restore shop --from "$PWD/usb" --allow "write:$PWD/shop/uploads" --yes`);
    assert.equal(await shopFiles(), 'saved\ncat\ns3cret\n');
  });

  // This finds a renamed field even if the API does not show it.
  test('has no stored field that the current version omits after the same commands', async () => {
    await stopMachines();
    await nas.run('rm -r ./*');
    await createCluster(current);
    const earlier = storedFields(manualBackupBy(baseline));
    const later = storedFields(manualBackupBy(current));
    const missing = requiredCollections.flatMap((name) =>
      [...(earlier.get(name) ?? [])]
        .filter((field) => !later.get(name)?.has(field))
        .map((field) => `${name}: ${field}`),
    );
    assert.deepEqual(missing, []);
  });
});
