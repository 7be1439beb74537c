/** Tests the npm package by packing it and installing it into an empty directory. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { timeoutMs } from '../support/until.ts';
import { clientExamples, runExample } from './client-examples.ts';

const root = join(import.meta.dirname, '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'muster-package-'));
// Keeps the logins that `muster up` saves out of the real home directory.
process.env['XDG_CONFIG_HOME'] = join(directory, 'config');
const command = join(directory, 'node_modules', '.bin', 'muster');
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
  MUSTER_HOME: join(directory, 'home'),
  // Skip container engine detection, which takes a third of a node's start-up time.
  MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
};

async function muster(...args: readonly string[]): Promise<string> {
  return (await execute(command, args, { cwd: directory, env, timeout: timeoutMs })).stdout;
}

/** Fetches a page from the node without verifying its certificate. */
async function read(url: string): Promise<string> {
  const request = get(url, { rejectUnauthorized: false });
  const [response] = await once(request, 'response');
  return await text(response);
}

describe('the npm package, installed into an empty directory', () => {
  before(async () => {
    const packed = await execute('npm', ['pack', '--json', '--pack-destination', directory], {
      cwd: root,
      env,
    });
    const [{ filename }] = JSON.parse(packed.stdout.slice(packed.stdout.indexOf('[')));
    writeFileSync(join(directory, 'package.json'), '{"private":true,"type":"module"}');
    const install = ['install', '--prefer-offline', '--no-audit', '--no-fund', filename];
    await execute('npm', install, { cwd: directory, env });
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  test('prints its version', async () => {
    const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    assert.match(await muster('--version'), new RegExp(`\\b${RegExp.escape(manifest.version)}\\b`));
  });

  test('exports the client', async () => {
    const script =
      "import('musterd').then((client) => console.log(Object.keys(client).length > 0))";
    const { stdout } = await execute(process.execPath, ['-e', script], { cwd: directory, env });
    assert.equal(stdout, 'true\n');
  });

  describe('with a node that it has started', () => {
    let apiKey = '';
    before(async () => {
      await muster('up', '--detach', '--bind', bind);
      apiKey = (
        await muster('keys', 'create', '--role', 'submitter', '--name', 'examples', '-q')
      ).trim();
      writeFileSync(join(directory, 'ca.pem'), await muster('ca', 'show', '--pem'));
    });
    after(() => muster('down'));

    for (const example of clientExamples) {
      test(`the ${example.name} examples print the documented output`, async () => {
        const { printed, documented } = await runExample(example, {
          directory,
          address: bind,
          env: { ...env, MUSTER_API_KEY: apiKey },
        });
        assert.deepEqual(printed, documented);
      });
    }

    test('runs a task and serves the console', async () => {
      assert.equal(await muster('run', '--', 'echo', 'hello'), 'hello\n');
      const page = await read(`https://${bind}:7443/`);
      const [script] = /\/console\/[^"]+\.js/.exec(page) ?? [];
      assert.ok(script !== undefined, page);
      assert.match(await read(`https://${bind}:7443${script}`), /hardware/);
    });
  });
});
