/**
 * Tests Python packages, from the Python client and from the CLI, with the real uv and micromamba. A server
 * on the test LAN stands in for PyPI and conda-forge. Of the nodes, only `one` has its own uv.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { describe, test } from 'node:test';
import { writeTree } from '../../src/core/tasks/testing.ts';
import { shellWords } from '../../src/lib/command-text.ts';
import type { Machine } from '../e2e/support/machine.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { useTestBed } from '../e2e/support/test-bed.ts';
import { codeBlocks, followTutorial } from '../e2e/support/tutorial.ts';
import { missingPackages, systemPath } from '../setup/system-packages.js';
import { musterCommand } from '../support/muster-program.ts';
import { until } from '../support/until.ts';

const [uv, micromamba] = ['uv', 'micromamba'].map((program) =>
  systemPath()
    .split(delimiter)
    .map((directory) => join(directory, program))
    .find(existsSync),
);
const missing = missingPackages(['python3-pip', 'python3-sklearn', 'python3-venv', 'slirp4netns']);
const skip =
  (process.getuid?.() !== 0 || !uv || !micromamba || missing.length > 0) &&
  'needs root, uv, micromamba, pip, scikit-learn and slirp4netns';

/** Debian 12 and 13 have other versions. */
const otherVersion = '3.12';

/** Replaces /usr/local/bin, and opens TUN. Arguments: a scratch path, and the programs to keep. */
const prepareNode = `
bin=$1; shift; mkdir -m 755 "$bin"; cp "$@" "$bin"; mount --bind "$bin" /usr/local/bin
mkdir -p /dev/net; mount -t tmpfs -o mode=755 tun /dev/net; mknod -m 666 /dev/net/tun c 10 200`;

/** Prints the results of a local call, a map and an executor. The last two must share an environment. */
const program = `
import ast, os, sys, muster, shop
packages = ast.literal_eval(sys.argv[1])
def describe(_):
    import private
    return sys.version_info[:2], shop.versions, private.word
def built_at(_):
    return os.stat(shop.__file__).st_mtime
print(describe(0))
with muster.connect() as cluster:
    options = {"packages": packages, "on": "one"}
    print(*cluster.map(describe, [0], **options))
    first = cluster.remote(built_at, **options)(0)
    with cluster.executor(1, env={"SEED": "1"}, **options) as pool:
        print(pool.submit(describe, 0).result())
        assert pool.submit(os.getenv, "SEED").result() == "1"
        assert pool.submit(built_at, 0).result() == first, "the environment was rebuilt"
`;

const localWheel = 'wheels/private-1-py3-none-any.whl';
/** The index also has newer versions, which the nodes must not choose. */
const installed = `shop-lib==1 dep==1 ./${localWheel} "$(muster python-client .)"`;
const withPip = `uv venv -q -p "\${PYTHON:-python3}"; uv pip install -q ${installed}`;
const cases = [
  {
    name: 'a uv.lock',
    packages: 'uv.lock',
    prepare: `uv init -q --bare --name app; uv add -q ${installed}`,
  },
  {
    name: 'a requirements.txt',
    packages: 'requirements.txt',
    prepare: `${withPip}; uv pip freeze >requirements.txt`,
  },
  { name: 'a list', packages: ['shop-lib', localWheel], prepare: withPip },
  // The index has an unrelated package of the same name and version.
  { name: 'a list with a private package', packages: ['shop-lib', 'private'], prepare: withPip },
  {
    name: 'a list, with a version of Python that the node lacks',
    packages: ['shop-lib', localWheel],
    prepare: `PYTHON=$OTHER_PYTHON; ${withPip}`,
  },
  {
    name: 'an environment.yml',
    packages: 'environment.yml',
    prepare: `PYTHON=$OTHER_PYTHON; ${withPip}
      printf '%s\\n' "channels: [conda-forge]" dependencies: '- pip' '- pip:' '  - shop-lib==1' \
        '  - dep==1' '  - ./${localWheel}' '  - muster-client==0.1.0' >environment.yml`,
  },
];

describe('packages for Python functions', { skip }, () => {
  let node: MusterNode;
  let laptop: Machine;
  let env: Readonly<Record<string, string>> = {};
  let count = 0;

  useTestBed(async (bed) => {
    const server = await bed.machine('index');
    const url = `http://${bed.lan.addressOf(server)}:8000`;
    const [prefix, root, files, bin] = ['python', 'mamba', 'files', 'bin'].map((name) =>
      join(server.directory, name),
    );
    assert.ok(uv && micromamba && prefix && root && files && bin);
    const create = (path: string, version: string) =>
      execFileSync(micromamba, [
        'create',
        '-qy',
        '-r',
        root,
        '-p',
        path,
        '-c',
        'conda-forge',
        `python=${version}`,
        'pip',
        'uv',
      ]);
    create(prefix, otherVersion);
    create(
      `${prefix}-system`,
      /3\.\d+/.exec(String(execFileSync('/usr/bin/python3', ['-V'])))?.[0] ?? '3',
    );
    await mkdir(files);
    const build = [join(import.meta.dirname, 'package-index.py'), root, prefix, `${prefix}-system`];
    execFileSync('/usr/bin/python3', build, { cwd: files });
    server.start('python3', ['-m', 'http.server'], { cwd: files, isLongRunning: true });
    await until('the index responds', () => server.expect('curl', '-sf', '--noproxy', '*', url));

    writeTree(bin, {
      muster: `#!/bin/sh\nexec ${shellWords(musterCommand)} "$@"\n`,
      uv: `#!/bin/sh\nexec ${uv} "$@"\n`,
    });
    const prepare = async (machine: Machine) => {
      const scratch = join(machine.directory, 'local-bin');
      const programs = machine.name === 'one' ? [micromamba, uv] : [micromamba];
      await machine.expect('sh', '-ec', prepareNode, 'sh', scratch, ...programs);
    };
    [node] = await bed.cluster(
      ['one', 'two'],
      { env: { CONDA_CHANNEL_ALIAS: url } },
      ({ machine }) => prepare(machine),
    );
    laptop = await bed.machine('laptop');
    await prepare(laptop);
    env = {
      PATH: `${bin}:/usr/bin:/bin`,
      INDEX: url,
      CONDA_CHANNEL_ALIAS: url,
      PIP_INDEX_URL: `${url}/simple`,
      PIP_TRUSTED_HOST: bed.lan.addressOf(server),
      // The host's settings can add sources, whose versions the nodes would not find.
      PIP_CONFIG_FILE: '/dev/null',
      PIP_EXTRA_INDEX_URL: '',
      PIP_FIND_LINKS: '',
      UV_DEFAULT_INDEX: `${url}/simple`,
      UV_CACHE_DIR: join(server.directory, 'uv-cache'),
      OTHER_PYTHON: join(prefix, 'bin/python'),
      WHEELS: join(files, 'private'),
      no_proxy: '*',
    };
  });

  /** Runs a program in a new project, after `prepare` has created its `.venv`. */
  async function runInProject(prepare: string, source: string, ...args: readonly string[]) {
    const cwd = join(node.machine.directory, `project ${count++}`);
    writeTree(cwd, { 'main.py': source });
    const script = `cp -r "$WHEELS" wheels; ${prepare}\nexec .venv/bin/python main.py "$@"`;
    const options = { cwd, env: { ...node.env, ...env } };
    const result = await node.machine.execute('sh', ['-ec', script, 'sh', ...args], options);
    assert.equal(result.exitCode, 0, result.stderr);
    assert.doesNotMatch(result.stderr, /Warning/);
    return result.stdout;
  }

  for (const { name, packages, prepare } of cases)
    test(`${name} gives the result of a local run`, async () => {
      const output = await runInProject(prepare, program, JSON.stringify(packages));
      const [local = '', ...remote] = output.trim().split('\n');
      assert.match(local, /\(1, 1\), 'local'/);
      assert.deepEqual(remote, [local, local]);
    });

  /** Runs shell commands in a new project, and resolves with their output. */
  async function runInShell(files: Readonly<Record<string, string>>, script: string) {
    const cwd = join(node.machine.directory, `project ${count++}`);
    writeTree(cwd, files);
    const options = { cwd, env: { ...node.env, ...env } };
    const result = await node.machine.execute(
      'sh',
      ['-ec', `cp -r "$WHEELS" wheels; ${script}`],
      options,
    );
    assert.equal(result.exitCode, 0, result.stderr);
    return result.stdout.trim().split('\n');
  }

  const report =
    'import sys, shop, private\nprint(sys.version_info[:2], shop.versions, private.word)';
  for (const { name, packages, prepare } of cases.filter((it) => typeof it.packages === 'string'))
    test(`a command with ${name} gives the result of a local run on both nodes`, async () => {
      const remote = (on: string) =>
        `muster run --on ${on} --sync --packages ${String(packages)} -- python3 report.py`;
      const script = `${prepare}\n.venv/bin/python report.py; ${remote('one')}; ${remote('two')}`;
      const [local = '', ...others] = await runInShell(
        { 'report.py': report, '.gitignore': '.venv' },
        script,
      );
      assert.match(local, /\(1, 1\) local/);
      assert.deepEqual(others, [local, local]);
    });

  test('the code of an editable project comes with the task', async () => {
    const files = {
      'pyproject.toml': '[project]\nname = "app"\nversion = "1"\ndependencies = ["dep==1"]\n',
      'requirements.txt': '-e .\n',
      'src/app.py': 'import dep, os\nprint("first", os.stat(dep.__file__).st_mtime)',
    };
    const run = 'muster run --on one --sync --packages requirements.txt -- python3 -m app';
    const [first = '', second] = await runInShell(
      files,
      `${run}; sed -i s/first/second/ src/app.py; ${run}`,
    );
    assert.equal(second, first.replace('first', 'second'));
  });

  test('a node that installs later gets the versions of the first, from the index of uv.toml', async () => {
    const files = { 'uv.toml': `[[index]]\nurl = "${env['INDEX']}/simple"\ndefault = true\n` };
    const run = (on: string) =>
      `muster run --on ${on} --packages pip:dep -- python3 -c 'import dep; print(dep.version)'`;
    const newest = '"$WHEELS"/../simple/dep/dep-2-py3-none-any.whl';
    const script = `unset UV_DEFAULT_INDEX PIP_INDEX_URL
      mv ${newest} .; ${run('one')} || true; mv dep-2* ${newest}; ${run('two')}`;
    assert.deepEqual(await runInShell(files, script), ['1', '1']);
  });

  test("the README's example works", async () => {
    const blocks = await codeBlocks('README.md');
    const index = blocks.findIndex(({ language }) => language === 'python');
    const [installation = '', example = ''] = blocks.slice(index - 1).map(({ code }) => code);
    assert.match(await runInProject(installation, example), /^0\.50\d+$/m);
  });

  test('the tutorial works in the lab', async () => {
    const options = { env: { ...env, HOME: laptop.directory }, isLongRunning: true };
    const lab = laptop.start('muster', ['lab'], options);
    const home = await until(
      'the lab is ready',
      () => /export MUSTER_HOME=(\S+)/.exec(lab.stderr)?.[1],
    );
    const index = {
      PIP_INDEX_URL: `${env['INDEX']}/simple`,
      PIP_TRUSTED_HOST: new URL(`${env['INDEX']}`).host,
    };
    await followTutorial(laptop, 'python-project', { home, env: index }).finally(() =>
      lab.signal('SIGINT'),
    );
    await lab.ended;
  });

  test('errors name the node, and the option or the cause', async () => {
    const source = `
import muster, dep, shop
with muster.connect() as cluster:
    for packages, function, env in [
        (None, lambda: shop.versions, {}),
        (["dep==2"], dep.Version1, {}),
        (["no-such-package"], int, {}),
        (["dep"], int, {"UV_DEFAULT_INDEX": "http://127.0.0.1:9/simple"}),
    ]:
        try:
            cluster.remote(function, packages=packages, env=env, on="two")()
        except Exception as error:
            print(type(error).__name__, error, *getattr(error, "__notes__", ()))`;
    const output = await runInProject(withPip, source);
    assert.match(output, /^ModuleNotFoundError .*node "two".*packages=\["shop-lib"\]/m);
    assert.match(output, /^AttributeError .*node "two".*dep 2 instead of 1/m);
    assert.match(output, /^MusterError .*node "two".*muster logs \w+[^]*no-such-package/m);
    assert.match(output, /cannot install the packages: .*127\.0\.0\.1:9/);
  });
});
