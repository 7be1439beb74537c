/** Tests the npm package from a packed file and from a Git URL, each installed in a project and globally. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { timeoutMs } from '../support/until.ts';
import { clientExamples, runExample } from './client-examples.ts';

const root = join(import.meta.dirname, '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-package-'));
// Keeps the logins that `muster up` saves out of the real home directory.
process.env['XDG_CONFIG_HOME'] = join(directory, 'config');
/** A dedicated loopback address, so that the default ports are free. */
const bind = '127.0.77.1';
const execute = promisify(execFile);

/**
 * Variables set by npm and the test runner. All others, such as registry settings, are the user's.
 */
const added =
  /^(npm_(package|lifecycle|config_local_prefix|config_prefix)|NODE_(TEST|COMPILE|CHANNEL)|INIT_CWD)/;
/** The environment of an interactive user rather than of an npm script. */
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !added.test(name))),
  // Skip container engine detection, which takes a third of a node's start-up time.
  MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
};

/** Fetches a page from the node without verifying its certificate. */
async function read(url: string): Promise<string> {
  const request = get(url, { rejectUnauthorized: false });
  const [response] = await once(request, 'response');
  return await text(response);
}

let packed: Promise<string> | undefined;
async function pack(): Promise<string> {
  const args = ['pack', '--json', '--pack-destination', directory];
  const { stdout } = await execute('npm', args, { cwd: root, env, maxBuffer: 2 ** 26 });
  const [{ filename, bundled }]: [{ filename: string; bundled: string[] }] = JSON.parse(
    stdout.slice(stdout.indexOf('[')),
  );
  // The runtime depends on the user's platform.
  assert.deepEqual(
    bundled.filter((name) => name.startsWith('@oven/')),
    [],
  );
  return join(directory, filename);
}

const sources = {
  'a packed file': () => (packed ??= pack()),
  // This is the last commit, without the changes in the working tree.
  'a Git URL': async () =>
    `git+${pathToFileURL(root).href}#${(await execute('git', ['rev-parse', 'HEAD'], { cwd: root })).stdout.trim()}`,
};

after(() => rmSync(directory, { recursive: true, force: true }));

for (const [name, source] of Object.entries(sources)) {
  for (const isGlobal of [false, true]) {
    describe(`the npm package, installed ${isGlobal ? 'globally' : 'in a project'} from ${name}`, () => {
      const prefix = mkdtempSync(join(directory, 'prefix-'));
      /** The directory that has `node_modules`. */
      const project = isGlobal ? join(prefix, 'lib') : prefix;
      const command = join(prefix, isGlobal ? 'bin' : 'node_modules/.bin', 'muster');
      const options = { cwd: project, env: { ...env, MUSTER_HOME: join(prefix, 'home') } };
      const muster = async (...args: readonly string[]) =>
        (await execute(command, args, { ...options, timeout: timeoutMs })).stdout;
      let warnings = '';

      before(async () => {
        mkdirSync(project, { recursive: true });
        if (!isGlobal)
          writeFileSync(join(project, 'package.json'), '{"private":true,"type":"module"}');
        const place = isGlobal ? ['--global', '--prefix', prefix] : [];
        const install = [
          'install',
          ...place,
          '--prefer-offline',
          '--no-audit',
          '--no-fund',
          await source(),
        ];
        warnings = (await execute('npm', install, options)).stderr;
        await muster('up', '--detach', '--bind', bind);
      });
      after(() => muster('down'));

      test('causes no warning about the version of Node.js', () => {
        assert.doesNotMatch(warnings, /EBADENGINE/);
      });

      test('prints its version', async () => {
        const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
        assert.match(
          await muster('--version'),
          new RegExp(`\\b${RegExp.escape(manifest.version)}\\b`),
        );
      });

      test('exports the client', async () => {
        const script = "import('musterd').then((client) => console.log(typeof client.connect))";
        assert.equal((await execute('node', ['-e', script], options)).stdout, 'function\n');
      });

      test('runs a task and serves the console', async () => {
        assert.equal(await muster('run', '--', 'echo', 'hello'), 'hello\n');
        const page = await read(`https://${bind}:7443/`);
        const [script] = /\/console\/[^"]+\.js/.exec(page) ?? [];
        assert.ok(script !== undefined, page);
        assert.match(await read(`https://${bind}:7443${script}`), /hardware/);
      });

      if (isGlobal || name !== 'a packed file') return;
      for (const example of clientExamples) {
        test(`the ${example.name} examples print the documented output`, async () => {
          const apiKey = await muster(
            'keys',
            'create',
            '--role',
            'submitter',
            '--name',
            `examples-${clientExamples.indexOf(example)}`,
            '-q',
          );
          writeFileSync(join(project, 'ca.pem'), await muster('ca', 'show', '--pem'));
          const { printed, documented } = await runExample(example, {
            directory: project,
            address: bind,
            env: { ...options.env, MUSTER_API_KEY: apiKey.trim() },
          });
          assert.deepEqual(printed, documented);
        });
      }
    });
  }
}
