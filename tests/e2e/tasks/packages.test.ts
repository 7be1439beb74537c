/**
 * Tests a task's `packages` with the real micromamba, and a small channel on the test LAN. `desktop` runs as
 * root and has micromamba. `pi` runs without root, lends little memory, and must download micromamba.
 */
import assert from 'node:assert/strict';
import { chownSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { describe, test } from 'node:test';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { emptyForm, specOf } from '../../../console/model/task-form.ts';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import type { TaskSpec } from '../../../src/domain/tasks/spec.ts';
import { splitWords } from '../../../src/lib/command-text.ts';
import type { NodeDiskView } from '../../../src/observability/disks/api.ts';
import { missingPackages, systemPath } from '../../setup/system-packages.js';
import { musterCommand } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import type { MusterNode, StartOptions } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

const micromamba = systemPath()
  .split(delimiter)
  .map((directory) => join(directory, 'micromamba'))
  .find(existsSync);
const skip =
  (!micromamba || missingPackages(['python3', 'slirp4netns']).length > 0) &&
  'needs micromamba, Python and slirp4netns';

const prefix = '/opt/muster-packages/env';
const python = join(import.meta.dirname, '../../../clients/python');
/** Opens TUN, and replaces /usr/local/bin. Arguments: a scratch path, and the programs to keep. */
const prepareMachine = `
bin=$1; shift; mkdir -m 755 "$bin"; [ $# = 0 ] || cp "$@" "$bin"; mount --bind "$bin" /usr/local/bin
mkdir -p /dev/net; mount -t tmpfs -o mode=755 tun /dev/net; mknod -m 666 /dev/net/tun c 10 200`;

describe('packages of tasks', { skip }, () => {
  let desktop: MusterNode;
  let pi: MusterNode;
  let desktopOptions: StartOptions;
  let mirror = '';
  let mirrorUrl = '';
  let project = '';
  const addresses = new Map<MusterNode, string>();

  useTestBed(async (bed) => {
    const server = await bed.machine('mirror');
    const url = `http://${bed.lan.addressOf(server)}:8000`;
    mirror = server.directory;
    mirrorUrl = url;
    const script = join(import.meta.dirname, 'conda-mirror.py');
    server.start('python3', [script, mirror, `${micromamba}`], { isLongRunning: true });
    await until('the mirror responds', () => server.expect('curl', '-sI', '--noproxy', '*', url));

    [desktop, pi] = [await bed.node('desktop'), await bed.node('pi')];
    for (const node of [desktop, pi]) {
      const { machine } = node;
      const programs = node === desktop ? [`${micromamba}`] : [];
      await machine.expect(
        'sh',
        '-ec',
        prepareMachine,
        'sh',
        `${machine.directory}/bin`,
        ...programs,
      );
      addresses.set(node, bed.lan.addressOf(machine));
    }
    // The two nodes name the same mirror in different ways.
    writeTree(mirror, { alias: `channel_alias: ${url}`, list: `channels: [${url}/conda-forge]` });
    const env = { MUSTER_WORKER_CPUS: '2', MUSTER_WORKER_MICROMAMBA_MIRROR: `${url}/releases` };
    desktopOptions = { env: { ...env, CONDARC: join(mirror, 'alias') } };
    await desktop.up(desktopOptions);
    const { code } = await (await desktop.client()).request('POST /join/codes');
    const small = { ...env, CONDARC: join(mirror, 'list'), MUSTER_WORKER_MEMORY: '1g' };
    mkdirSync(pi.home);
    chownSync(pi.home, 1500, 1500);
    await pi.up({ join: code, uid: 1500, env: small });
    await untilOnline(desktop, 2);
    project = join(desktop.machine.directory, 'project');
    writeTree(project, {
      'a.png': '',
      'b.png': '',
      'tasks.yaml': 'command: [jq]\npackages: [jq]\n',
    });
  });

  const muster = (line: string) => desktop.muster(splitWords(line) ?? [], { cwd: project });
  async function expect(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await muster(line);
    assert.equal(exitCode, 0, `muster ${line}\n${stderr}`);
    return stdout.trim();
  }
  const requestsOf = (node: MusterNode, part: string) =>
    readFileSync(join(mirror, 'requests'), 'utf8')
      .split('\n')
      .filter((line) => line.startsWith(`${addresses.get(node)} `) && line.includes(part)).length;
  function mark(name: string): Disposable {
    writeFileSync(join(mirror, name), '');
    return { [Symbol.dispose]: () => rmSync(join(mirror, name), { force: true }) };
  }
  const hold = (node: MusterNode) => mark(`hold-${addresses.get(node)}`);

  test('a node refuses a micromamba with another digest', async () => {
    using _ = mark('corrupt');
    const { exitCode, stderr } = await muster('run --node pi --packages base -- base');
    assert.equal(exitCode, 1);
    assert.match(stderr, /expected SHA-256.*worker\.micromamba_mirror/);
  });

  const outputOf = (name: string) =>
    until(
      `${name} has printed`,
      async () => (await muster(`logs ${name}`)).stdout.trim() || undefined,
    );
  const submit = async (spec: TaskSpec) =>
    await outputOf((await (await desktop.client()).submitTask(spec)).id);
  const interfaces: Readonly<Record<string, () => Promise<string>>> = {
    run: () => expect('run --packages jq -- jq'),
    map: () => expect('map --packages conda:jq jq ::: 1'),
    async deploy() {
      await expect("deploy filter --packages jq -- sh -c 'jq; sleep 600'");
      return await outputOf('filter').finally(() => expect('rm filter --yes'));
    },
    'a task file': async () => await outputOf(await expect('apply tasks.yaml --quiet')),
    async 'a schedule'() {
      await expect('run --every @yearly --name nightly --packages jq -- jq');
      await expect('schedules run nightly');
      return await outputOf('nightly');
    },
    'the API': () => submit({ command: ['jq'], packages: { names: ['jq'] } }),
    async 'the console’s form'() {
      const result = specOf({ ...emptyForm, command: 'jq', packages: 'jq' });
      assert.ok(result.ok);
      return await submit(result.spec);
    },
    async MCP() {
      const [command, ...entry] = musterCommand;
      const client = new Client({ name: 'test', version: '1' });
      const args = [...entry, 'mcp', '--write'];
      await client.connect(new StdioClientTransport({ command, args, env: { ...desktop.env } }));
      const input = { command: ['jq'], packages: { names: ['jq'] }, wait_seconds: 50 };
      const { content } = await client.callTool({ name: 'run_command', arguments: input });
      await client.close();
      return JSON.stringify(content);
    },
    async Python() {
      const source = `import muster\nprint(muster.connect().tasks.submit(["jq"], packages=["conda:jq"]).id)`;
      const env = { ...desktop.env, PYTHONPATH: python };
      const { stdout, stderr } = await desktop.machine.execute('python3', ['-B', '-c', source], {
        env,
      });
      assert.equal(stderr, '');
      return await outputOf(stdout.trim());
    },
  };
  for (const [name, use] of Object.entries(interfaces))
    test(`${name} brings its packages`, async () => {
      assert.match(await use(), new RegExp(`jq 1 in ${prefix}`));
    });

  for (const name of ['desktop', 'pi'])
    test(`on ${name}, the environment is active, read-only and outside the working directory`, async () => {
      const script = `echo $SOX_HOME $BASE_HOME \${PATH%%:*} $(ls -A); ! touch ${prefix}/bin/sox 2>/dev/null`;
      writeTree(project, { 'environment.yml': 'dependencies: [sox]\n' });
      const output = await expect(
        `map --node ${name} --packages environment.yml '${script} #' ::: 1 2 3`,
      );
      assert.deepEqual(output.split('\n'), Array(3).fill(`${prefix} ${prefix} ${prefix}/bin`));
      await expect(`run --node ${name} --packages environment.yml --env SEED=2 -- sox`);
      assert.equal(
        requestsOf(name === 'pi' ? pi : desktop, '/sox-1'),
        1,
        'one installation serves all tasks',
      );
    });

  test('a large node solves for a small one, and later nodes get the same versions', async () => {
    assert.match(await expect('run --node pi --packages qpdf -- qpdf'), /^qpdf 1/);
    assert.equal(requestsOf(pi, 'repodata'), 0, 'the small node has run the solver');
    using _ = mark('release-qpdf-2');
    await desktop.stop();
    await desktop.up(desktopOptions);
    await untilOnline(desktop, 2);
    assert.match(await expect('run --node desktop --packages qpdf -- qpdf'), /^qpdf 1/);
    assert.match(await expect("run --node pi --packages 'qpdf>=2' -- qpdf"), /^qpdf 2/);
  });

  test('a batch does not wait for a node that is installing, and that node finishes', async () => {
    await expect('run --node desktop --packages lz4 -- true');
    {
      using _ = hold(pi);
      const waiting = await desktop.submit(['--node', 'pi', '--packages', 'lz4'], 'lz4');
      await until('pi downloads', () => requestsOf(pi, '/lz4-1') > 0);
      assert.match(await expect(`why ${waiting}`), /installing packages/);
      await expect(`tasks cancel ${waiting}`);
      const nodes = await expect(
        "map --packages lz4 'sleep 0.2; echo $MUSTER_NODE #' ::: 1 2 3 4 5 6 7 8",
      );
      assert.deepEqual(new Set(nodes.split('\n')), new Set(['desktop']));
    }
    await expect('run --node pi --packages lz4 -- lz4');
    assert.equal(requestsOf(pi, '/lz4-1'), 1, 'the installation has ended with its task');
  });

  test('an installation that hangs blocks no other account', async () => {
    const key = await expect('keys create --role submitter --name other --quiet');
    const args = ['run', '--node', 'pi', '--packages', 'base>=1', '--', 'true'];
    const before = requestsOf(pi, '/base-1');
    using held = hold(pi);
    const runs = [desktop.muster(args), desktop.muster(args, { env: { MUSTER_API_KEY: key } })];
    await until('pi downloads for both accounts', () => requestsOf(pi, '/base-1') >= before + 2);
    held[Symbol.dispose]();
    for (const { exitCode, stderr } of await Promise.all(runs)) assert.equal(exitCode, 0, stderr);
  });

  test('the error of a task without a network names that cause', async () => {
    const { stderr } = await muster('run --node desktop --no-network --packages sox=1 -- sox');
    assert.match(stderr, /the task has --no-network/);
  });

  test('a task completes after a restart of the daemon during its installation', async () => {
    const held = hold(desktop);
    const before = requestsOf(desktop, '/base-1');
    const id = await desktop.submit(['--node', 'desktop', '--packages', 'base=1'], 'base');
    await until('desktop downloads', () => requestsOf(desktop, '/base-1') > before);
    await desktop.kill();
    held[Symbol.dispose]();
    await desktop.up(desktopOptions);
    await desktop.untilTask(id, 'completes', ({ state }) => state === 'completed');
    await untilOnline(desktop, 2);
    assert.doesNotMatch(await expect('status'), /ORPHANS +[1-9]/);
  });

  test('a batch fails once, with the installer’s error, if no node can get a package', async () => {
    const { exitCode, stderr } = await muster('map --packages absent true ::: 1 2 3 4 5 6');
    assert.equal(exitCode, 1);
    assert.equal(stderr.match(/^muster: item .*absent.* does not exist/gm)?.length, 1, stderr);
    assert.match(stderr, /^muster: 6 of 6 failed$/m);
  });

  test('the first error prints a command that works', async () => {
    const { stderr } = await muster("map 'tesseract {} > {.}.txt' ::: a.png b.png");
    const line = /^ {2}\S*muster (map .*)$/m.exec(stderr)?.[1] ?? assert.fail(stderr);
    await expect(line.replace('*.png', 'a.png b.png'));
    assert.match(readFileSync(join(project, 'b.txt'), 'utf8'), /^tesseract 1/);
  });

  test('--reuse skips an item until the versions of its packages are chosen again', async () => {
    const stderrOf = async (flags: string) =>
      (await muster(`map ${flags} --packages jq 'jq > {}.json; echo ran >&2' ::: a.png`)).stderr;
    assert.match(await stderrOf(''), /^ran$/m);
    assert.equal(await stderrOf('--reuse'), 'muster: 1 of 1 item is up to date\n');
    assert.match(await stderrOf('--reuse --upgrade-packages'), /^ran$/m);
  });

  test('the summary includes the nodes that lack the program', async () => {
    const program = join(desktop.machine.directory, 'bin/tesseract');
    writeFileSync(program, '#!/bin/sh\nsleep 0.2\n', { mode: 0o755 });
    const { exitCode, stderr } = await muster('map tesseract ::: 1 2 3 4 5 6 7 8');
    rmSync(program);
    assert.equal(exitCode, 0, stderr);
    assert.match(
      stderr,
      /to include pi, run this instead:\n.* map --packages tesseract tesseract :::/,
    );
  });

  test('a setup command can use the packages, and its virtual environment comes first', async () => {
    const setup = 'mkdir -p .venv/bin; jq > built; ln -s /bin/echo .venv/bin/python';
    const output = await expect(
      `run --packages jq --setup '${setup}' -- sh -c 'cat built; python venv; jq'`,
    );
    assert.deepEqual(output.split('\n'), [`jq 1 in ${prefix}`, 'venv', `jq 1 in ${prefix}`]);
  });

  test('a setup command finishes after a program has cancelled its worker', async () => {
    const source = `import muster, os
with muster.connect() as cluster:
    print(cluster.remote(os.getenv, on="desktop", setup=os.environ["SETUP"])("MUSTER_NODE"))`;
    const setup = `curl -s --noproxy '*' -o built ${mirrorUrl}/sox-1-0.tar.bz2`;
    const options = { env: { ...desktop.env, PYTHONPATH: python, SETUP: setup } };
    const before = requestsOf(desktop, '/sox-1');
    {
      using _ = hold(desktop);
      const first = desktop.machine.start('python3', ['-B', '-c', source], options);
      await until('the setup command downloads', () => requestsOf(desktop, '/sox-1') > before);
      first.signal('SIGINT');
      await first.ended;
      await until(
        'no task is left',
        async () => (await expect('tasks list --state running --quiet')) === '',
      );
    }
    const { stdout, stderr } = await desktop.machine.execute(
      'python3',
      ['-B', '-c', source],
      options,
    );
    assert.equal(stdout, 'desktop\n', stderr);
    assert.equal(requestsOf(desktop, '/sox-1'), before + 1, 'the setup command has begun again');
  });

  test('accounts share no environment', async () => {
    await expect('run --node pi --packages jq -- jq');
    const before = requestsOf(pi, '/jq-1');
    const client = await desktop.client();
    await client.request('POST /users', {
      name: 'ben',
      role: 'admin',
      password: 'correct horse battery',
    });
    const { key } = await client.request('POST /logins', { user: 'ben' });
    const env = { MUSTER_API_KEY: key };
    const { exitCode, stderr } = await desktop.muster(
      ['run', '--node', 'pi', '--packages', 'jq', 'jq'],
      { env },
    );
    assert.equal(exitCode, 0, stderr);
    assert.equal(requestsOf(pi, '/jq-1'), before + 1);
  });

  test('df shows the environments, and prune deletes only the unused ones', async () => {
    const id = await desktop.submit(['--node', 'desktop', '--packages', 'jq'], 'sleep', '600');
    await desktop.untilTask(id, 'runs', ({ state }) => state === 'running');
    const client = await desktop.client();
    const bytes = async () => {
      const { usage }: NodeDiskView = await client.request('GET /nodes/:id/disk', {
        id: 'desktop',
      });
      return usage?.items.find(({ kind }) => kind === 'environments')?.bytes;
    };
    const before = await until('the disk is measured', bytes);
    // A new daemon must also know which environment the task uses.
    await desktop.stop();
    await desktop.machine.expect(
      'sh',
      '-c',
      `touch -d -1hour ${desktop.home}/attempts/accounts/*/trees/*`,
    );
    await desktop.up(desktopOptions);
    await until('the node prunes', () =>
      client.request('POST /nodes/:id/prune', { id: 'desktop' }),
    );
    await until('the environments are smaller', async () => ((await bytes()) ?? Infinity) < before);
    assert.match(await expect(`exec ${id} -- jq`), /^jq 1/);
  });
});
