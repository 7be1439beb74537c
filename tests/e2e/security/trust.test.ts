/** End-to-end tests of a borrowed machine that joins as an untrusted node. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

describe('an untrusted node', () => {
  let home: MusterNode;
  let borrowed: MusterNode;

  useTestBed(async (bed) => {
    [home] = await bed.cluster(['home']);
    borrowed = await bed.node('borrowed');
    const code = await home.expect('nodes', 'invite', 'borrowed', '--lent', '--quiet');
    await borrowed.up({ join: code.trim(), env: { MUSTER_MEMORY_LEND: '64m' } });
    await untilOnline(home, 2);
  });

  const curl = (node: MusterNode, ...args: string[]) =>
    node.machine.execute('curl', ['-s', '--max-time', '20', ...args]);
  const isServedBy = async (node: MusterNode) => {
    const target = ['--resolve', 'web.local:443:127.0.0.1', 'https://web.local/'];
    return (await curl(node, '-k', '-f', ...target)).exitCode === 0;
  };
  const isPort80Open = async (node: MusterNode) =>
    (await curl(node, 'http://127.0.0.1/')).exitCode === 0;
  /** Whether a client that trusts the cluster CA accepts the API server of the borrowed machine. */
  const isAcceptedAsServer = async () => {
    const name = 'borrowed.muster.internal';
    const ca = join(borrowed.machine.directory, 'ca.pem');
    await curl(borrowed, '-k', '-o', ca, 'https://127.0.0.1:7443/ca.pem');
    const target = ['--resolve', `${name}:7443:127.0.0.1`, `https://${name}:7443/ca.pem`];
    return (await curl(borrowed, '--cacert', ca, ...target)).exitCode === 0;
  };
  const optIn = ['--on', 'borrowed', '--allow-untrusted'];

  test('runs a task only if the task opts in, and gives its local users no access', async () => {
    const rejected = await home.muster(['run', '--on=-home', '--', 'true']);
    assert.match(rejected.stderr, /the node is untrusted: name it with --on/);
    for (const flags of [
      ['--on', 'borrowed'],
      ['--on=-home', '--allow-untrusted'],
    ])
      assert.equal(await home.expect('run', ...flags, '--', 'echo', 'hello'), 'hello\n');
    assert.match(await borrowed.expect('lend', 'show'), /mode +lent/i);
    const denied = await borrowed.muster(['nodes', 'list']);
    assert.equal(denied.exitCode, 5);
    assert.match(denied.stderr, /not signed in/);
  });

  test('is not a problem for muster doctor on either machine', async () => {
    assert.match((await home.muster(['doctor'])).stdout, /^ok +borrowed .*https/m);
    await borrowed.expect('doctor');
  });

  test('holds a region that opts in, which the CLI and Python reach by its certificate hash', async () => {
    const rejected = await home.muster(['mem', 'alloc', '1m', '--node', 'borrowed']);
    assert.match(rejected.stderr, /node borrowed is untrusted/);
    const handle = await home.expect(
      'mem',
      'alloc',
      '1m',
      '--node',
      'borrowed',
      '--allow-untrusted',
    );
    assert.match(await home.expect('mem', 'stat', handle.trim()), /1 MiB/);
    const program = `import muster
with muster.connect() as c:
    print(c.rread(c.rmalloc(2, node="borrowed", allow_untrusted=True), 2).hex())`;
    const env = {
      PYTHONPATH: join(import.meta.dirname, '../../../clients/python'),
      MUSTER_HOME: home.home,
    };
    const { stdout, stderr } = await home.machine.execute('python3', ['-B', '-c', program], {
      env,
    });
    assert.equal(stdout, '0000\n', stderr);
  });

  test('returns only plain data from Python functions, unlike a trusted node', async () => {
    const program = `import dataclasses, muster
@dataclasses.dataclass
class Point: x: int
class Attack:
    def __reduce__(self): return print, ("code ran",)
def result(n): return Point(n) if n == 0 else Attack() if n == 1 else {}[n]
with muster.connect() as c:
    for node in ("borrowed", "home"):
        options = dict(node=node, allow_untrusted=True, workers=1, return_exceptions=True)
        point, *others = c.map(result, range(3), **options)
        print(point == Point(0), *(type(each).__name__ for each in others))`;
    const env = {
      PYTHONPATH: join(import.meta.dirname, '../../../clients/python'),
      MUSTER_HOME: home.home,
    };
    const args = ['-B', '-c', program];
    const { stdout, stderr } = await home.machine.execute('python3', args, { env });
    assert.equal(stdout, 'True TypeError KeyError\ncode ran\nTrue NoneType KeyError\n', stderr);
  });

  test('its replica is reachable through a trusted gateway, and it is a server only while trusted', async () => {
    await home.expect(
      'deploy',
      'web',
      '--port',
      '8080',
      ...optIn,
      '--',
      'python3',
      '-m',
      'http.server',
      '8080',
    );
    const probes = [() => isServedBy(borrowed), () => isPort80Open(borrowed), isAcceptedAsServer];
    const untilTrusted = async (isTrusted: boolean) => {
      for (const [at, probe] of probes.entries()) {
        await until(`probe ${at} returns ${isTrusted}`, async () => (await probe()) === isTrusted);
      }
      await until('the trusted gateway serves the replica', () => isServedBy(home));
    };
    await until('the trusted gateway serves the replica', () => isServedBy(home));
    for (const probe of probes) assert.equal(await probe(), false);
    await home.expect('nodes', 'trust', 'borrowed');
    await untilTrusted(true);
    assert.match((await home.muster(['nodes', 'untrust', 'borrowed'])).stderr, /cannot take back/);
    await untilTrusted(false);
  });
});
