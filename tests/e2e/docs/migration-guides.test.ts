/** Runs the commands in the guides for people who come from other systems, and the CI examples. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import { parse } from 'yaml';
import { shellWords } from '../../../src/lib/command-text.ts';
import { condaPrefix } from '../../setup/system-packages.js';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import { userEnvironment } from '../support/execute.ts';
import { serveImage } from '../support/image-registry.ts';
import type { Machine } from '../support/machine.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const docs = join(import.meta.dirname, '../../../docs');
const tools = join(condaPrefix, 'bin');
const lacks = (program: string) =>
  !existsSync(join(tools, program)) && `${program} is not installed`;

async function blocksOf(page: string, language: string): Promise<string> {
  const text = await readFile(join(docs, page), 'utf8');
  const blocks = text.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, 'gs'));
  return [...blocks].map(([, block]) => block).join('\n');
}

describe('guides for other systems', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let worker: MusterNode;

  useTestBed(async (created) => {
    bed = created;
    [controller, worker] = await bed.cluster(['controller', 'worker']);
    const program = `#!/bin/sh\nexec ${shellWords(musterCommand)} "$@"\n`;
    await mkdir(join(bed.directory, 'bin'));
    await writeFile(join(bed.directory, 'bin', 'muster'), program, { mode: 0o755 });
  });

  function shell(
    machine: Machine,
    script: string,
    env: Record<string, string>,
    cwd = bed.directory,
  ) {
    const PATH = [join(bed.directory, 'bin'), userEnvironment()['PATH'], tools].join(':');
    return machine.execute('sh', ['-ec', script], { cwd, env: { PATH, ...env } });
  }

  /** Runs a script on a node, asserts that it succeeds, and returns its stdout. */
  async function succeed(node: MusterNode, script: string, env = {}): Promise<string> {
    const own = { ...node.env, NODE: node.name, ...env };
    const { exitCode, stdout, stderr } = await shell(node.machine, script, own);
    assert.equal(exitCode, 0, `${stderr}\n${stdout}`);
    return stdout;
  }

  /** Returns the guide's settings, with the file of a new key. */
  async function hypercoreSettings(name: string): Promise<string> {
    const path = join(bed.directory, name);
    const flags = ['--role=submitter', '--scope=services', '--quiet'];
    await writeFile(path, await controller.expect('keys', 'create', '--name', name, ...flags), {
      mode: 0o600,
    });
    return (await blocksOf('migrating/hypercore.md', 'toml')).replace(
      '/etc/muster/hypercore',
      path,
    );
  }

  /** Serves an image with two HTTP ports on both machines, and returns its name. */
  async function serveSite(t: TestContext): Promise<string> {
    const Cmd = ['sh', '-c', 'httpd -p 9090 -h /second; exec httpd -f -p 8080 -h /first'];
    const files = { 'first/index.html': 'first port', 'second/index.html': 'second port' };
    const archive = await makeImage(t, { files, config: { Cmd } });
    for (const { machine } of [controller, worker]) await serveImage(machine, archive);
    return '127.0.0.1:5000/site:1';
  }

  test('the commands for CoreLink work, and a restart keeps the process and its tasks', async () => {
    const task = await worker.submit(['--on', 'worker', '--cpus', '0.1'], 'sleep', '1000');
    await worker.untilTask(task, 'runs', ({ state }) => state === 'running');
    const pid = await worker.pid();
    const [first = '', ...others] = (await blocksOf('migrating/corelink.md', 'sh')).split('\n\n');
    await succeed(worker, first);
    // The redirect starts when the node has received its routes.
    const output = await until('the console opens', () => succeed(worker, others.join('\n')));
    assert.match(output, /^https:\/\/[\d.]+:7443\/signin$/m);
    assert.equal(await worker.pid(), pid);
    assert.equal(worker.log(1000).match(/the node is up/g)?.length, 2);
    await untilOnline(controller, 2);
    assert.partialDeepStrictEqual(await controller.task(task), { state: 'running', attempt: 1 });
    await controller.expect('tasks', 'cancel', task);
  });

  test('a restart with an invalid configuration file leaves the node running', async () => {
    for (const [text, expected] of [
      ['[ports]\nhypercore = "many"\n', /ports\.hypercore/],
      ['[log]\nforward = "otlp"\n', /no OTLP endpoint/],
      ['[ports]\nhypercore = 8000\n', /hypercore_key_file/],
    ] as const) {
      await writeFile(join(worker.home, 'muster.toml'), text);
      const { exitCode, stderr } = await worker.start(['system', 'restart']).ended;
      assert.notEqual(exitCode, 0);
      assert.match(stderr, expected);
    }
    assert.equal(worker.log(1000).match(/the node has stopped/g)?.length, 1);
  });

  test('the commands for Retire-Cluster work', async () => {
    const output = await succeed(controller, await blocksOf('migrating/retire-cluster.md', 'sh'));
    for (const expected of [
      /^worker\|online\|/m,
      /"data":\{"devices":\[\{"id":"controller","status":"online"/,
      /"cluster_status":"healthy","nodes_online":2/,
      /"status":"success","command":"devices list --status=online","format":"csv","output":"/,
      /event: device_update\ndata: \{"devices":\[/,
      /event: log\n.*\ndata: \{"timestamp":".*","level":"\w+","message":/,
      /"result_data":\{"result":4999950000,"expression":"sum\(range\(100000\)\)"\}/,
      /"result":\{"output":"4999950000","exit_code":0/,
    ])
      assert.match(output, expected);
    const { data } = JSON.parse(await readFile(join(bed.directory, 'task.json'), 'utf8'));
    assert.equal((await controller.task(data.task_id)).isolation_level, 2);
  });

  test('the commands for Hypercore work, with both port mappings', {
    skip: lacks('grpcurl'),
  }, async (t) => {
    if (!needsBusybox(t)) return;
    const page = 'migrating/hypercore.md';
    await writeFile(join(worker.home, 'muster.toml'), await hypercoreSettings('hypercore-cli'));
    await succeed(worker, 'muster system restart');
    await untilOnline(controller, 2);
    await controller.expect('nodes', 'gateway', worker.name, 'on');
    const image = await serveSite(t);
    const output = await succeed(worker, await blocksOf(page, 'sh'), {
      IMAGE: image,
      CONTROLLER: bed.lan.addressOf(controller.machine),
    });
    assert.match(output, /rpc Spawn \( \.cluster\.services\.api\.VmSpawnRequest \)/);
    assert.match(output, /"ports": \{\s+"443": 8080,\s+"9443": 9090/);
    assert.match(output, /^cluster\.services\.api\.ClusterService$/m);
    const [, host] = /"url": "(.+)"/.exec(output) ?? [];
    const read = (target: string) =>
      until(`${target} responds`, () => succeed(worker, `curl --cacert ca.pem -sf ${target}`));
    assert.equal(await read(`--resolve ${host}:443:127.0.0.1 https://${host}`), 'first port');
    assert.equal(await read('127.0.0.1:9443'), 'second port');
    // The gateway has taken over port 443 from the daemon.
    const toConsole = "-w '%{redirect_url}' -o /dev/null --resolve worker.local:443:127.0.0.1";
    assert.equal(await read(`${toConsole} https://worker.local/a`), 'https://worker.local:7443/a');

    const request = JSON.stringify({ image_ref: image, memory: 64, ports: { 5000: 8080 } });
    const spawn = `grpcurl -plaintext -d '${request}' 127.0.0.1:8000 cluster.services.api.ClusterService/Spawn`;
    // The image registry listens on port 5000.
    const { stderr } = await shell(worker.machine, spawn, {});
    assert.match(stderr, /cannot publish port 5000 on node \w+: the port is already in use/);
  });

  test('the plaintext port is closed to other machines, sandboxes and browsers', {
    skip: lacks('grpcurl'),
  }, async () => {
    const curl = ['curl', '-sS', '--max-time', '10', '--http2-prior-knowledge'];
    const address = bed.lan.addressOf(worker.machine);
    const remote = await controller.machine.execute('env', [...curl, `${address}:8000`]);
    assert.match(remote.stderr, /Failed to connect/);
    const run = ['run', '--on', 'worker', '--network', '--'];
    const sandboxed = await controller.muster([
      ...run,
      ...curl,
      '127.0.0.1:8000',
      '192.0.0.130:8000',
    ]);
    assert.equal(sandboxed.stderr.match(/^curl: \((7|28)\)/gm)?.length, 2, sandboxed.stderr);
    const browser = await worker.machine.execute('curl', ['-s', '127.0.0.1:8000/list']);
    assert.notEqual(browser.exitCode, 0);
    const otherApi = await succeed(worker, `${curl.join(' ')} -i -d '' 127.0.0.1:8000/api/v1/keys`);
    assert.match(otherApi, /^grpc-status: 12/m);
    const anonymous = await shell(controller.machine, 'grpcurl -insecure localhost:7443 list', {});
    assert.match(anonymous.stderr, /Unauthenticated/);
  });

  test('a shell loop that reads a pipe gets a warning about the lines that it loses', async () => {
    const loop = (flags: string) =>
      `printf 'a\\nb\\n' | while read -r x; do muster run ${flags} -- echo "$x" 2>&1; done`;
    assert.match(await succeed(controller, loop('--quiet')), /ignored 2 B read from stdin/);
    assert.equal(await succeed(controller, loop('--no-stdin')), 'a\nb\n');
    assert.equal(await succeed(controller, 'echo a | muster run -- cat 2>&1'), 'a\n');
  });

  test('actionlint accepts the GitHub workflow', { skip: lacks('actionlint') }, () => {
    execFileSync(join(tools, 'actionlint'), [join(docs, '../examples/ci/github-actions.yml')]);
  });

  test('the CI examples return the exit code and the report, with a scoped key', async () => {
    const example = async (name: string) =>
      parse(await readFile(join(docs, '../examples/ci', name), 'utf8'));
    const steps: { run?: string }[] = (await example('github-actions.yml')).jobs.test.steps;
    const github = steps.flatMap(({ run }) => run ?? []);
    const gitlab = (await example('gitlab-ci.yml'))['cluster-tests'].script;
    const [, createKey = 'false'] =
      /^\$ (.*)/.exec(await blocksOf('guides/ci.md', 'console')) ?? [];
    const env = {
      MUSTER_SERVER: `https://${bed.lan.addressOf(controller.machine)}:7443`,
      MUSTER_API_KEY: (await succeed(controller, createKey)).trim(),
    };
    const runner = await bed.machine('runner');
    for (const [exitCode, script] of [github, gitlab].entries()) {
      const cwd = await bed.sharedDirectory(`repository-${exitCode}`);
      await writeFile(join(cwd, 'test.sh'), `echo tested; exit ${exitCode}`, { mode: 0o755 });
      const commit = 'git init -q; git add .; git -c user.name=a -c user.email=a@b commit -qm a';
      const ended = await shell(runner, [commit, ...script].join('\n'), env, cwd);
      assert.equal(ended.exitCode, exitCode, ended.stderr);
      assert.equal(await readFile(join(cwd, 'report.txt'), 'utf8'), 'tested\n');
    }
    assert.match((await shell(runner, 'muster services list', env)).stderr, /required scope/);
  });

  // This test is the last one, because it leaves the worker stopped.
  test('a restart fails if the last step of the start fails', async () => {
    // Gossip uses port 7946.
    await writeFile(
      join(worker.home, 'muster.toml'),
      (await hypercoreSettings('unused')).replace('8000', '7946'),
    );
    assert.match((await worker.start(['system', 'restart']).ended).stderr, /failed to start/);
  });
});
