/**
 * Tests `packages=` of the Python client with the real uv, pip and micromamba. A server on the test LAN
 * stands in for PyPI, conda-forge and uv's downloads of Python. The nodes have no uv.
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

/** Empties /usr/local/bin but for micromamba, and opens TUN. Arguments: micromamba, a scratch path. */
const prepareNode = `
mkdir -m 755 "$2"; cp "$1" "$2"; mount --bind "$2" /usr/local/bin
mkdir -p /dev/net; mount -t tmpfs -o mode=755 tun /dev/net; mknod -m 666 /dev/net/tun c 10 200`;

/** Prints the results of a local call, a map and an executor. The last two must share an environment. */
const program = `
import ast, os, sys, muster, shop
packages = ast.literal_eval(sys.argv[1])
env = {"UV_PYTHON_DOWNLOADS_JSON_URL": os.environ["INDEX"] + "/pythons.json"}
def describe(_):
    import private
    return sys.version_info[:2], shop.versions, private.word
def built_at(_):
    return os.stat(shop.__file__).st_mtime
print(describe(0))
with muster.connect() as cluster:
    options = {"packages": packages, "on": "one"}
    print(*cluster.map(describe, [0], env=env, **options))
    first = cluster.remote(built_at, env=env, **options)(0)
    with cluster.executor(1, env={**env, "SEED": "1"}, **options) as pool:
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
  {
    name: 'a list, with a version of Python that the node lacks',
    packages: ['shop-lib', localWheel],
    prepare: `PYTHON=$OTHER_PYTHON; ${withPip}`,
  },
  {
    name: 'an environment.yml',
    packages: 'environment.yml',
    prepare: `PYTHON=$OTHER_PYTHON; ${withPip}
      printf '%s\\n' "channels: [$INDEX/conda]" dependencies: '- pip' '- pip:' '  - shop-lib==1' \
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
    const create = ['create', '-qy', '-r', root, '-p', prefix, '-c', 'conda-forge'];
    execFileSync(micromamba, [...create, `python=${otherVersion}`, 'pip']);
    await mkdir(files);
    const build = [join(import.meta.dirname, 'package-index.py'), url, uv, prefix, root];
    execFileSync('/usr/bin/python3', build, { cwd: files });
    server.start('python3', ['-m', 'http.server'], { cwd: files, isLongRunning: true });
    await until('the index responds', () => server.expect('curl', '-sf', '--noproxy', '*', url));

    writeTree(bin, {
      muster: `#!/bin/sh\nexec ${shellWords(musterCommand)} "$@"\n`,
      uv: `#!/bin/sh\nexec ${uv} "$@"\n`,
    });
    const prepare = async (machine: Machine) => {
      const scratch = join(machine.directory, 'local-bin');
      await machine.expect('sh', '-ec', prepareNode, 'sh', micromamba, scratch);
    };
    [node] = await bed.cluster(['one', 'two'], {}, ({ machine }) => prepare(machine));
    laptop = await bed.machine('laptop');
    await prepare(laptop);
    env = {
      PATH: `${bin}:/usr/bin:/bin`,
      INDEX: url,
      PIP_INDEX_URL: `${url}/simple`,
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

  test("the README's example works", async () => {
    const example = (await codeBlocks('README.md')).find(({ language }) => language === 'python');
    const prepare = 'uv venv -q; uv pip install -q numpy "$(muster python-client)"';
    assert.match(await runInProject(prepare, example?.code ?? ''), /^0\.50\d+$/m);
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
    assert.match(output, /cannot get uv from the package index.*UV_DEFAULT_INDEX/);
  });
});
