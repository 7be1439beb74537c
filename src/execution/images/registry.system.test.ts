/** Pulls images that skopeo has pushed to the CNCF Distribution registry, which requires a password. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { missingPackages } from '../../../tests/setup/system-packages.js';
import { makeImage } from '../../../tests/support/images.ts';
import { until } from '../../../tests/support/until.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { ImageStore } from './image-store.ts';
import { imageCacheFor } from './testing/image-cache.ts';

const missing = missingPackages(['busybox', 'docker-registry', 'skopeo']);
const skip = missing.length > 0 && `not installed: ${missing.join(', ')}`;

const login = 'ada:secret';
/** The same login, hashed with bcrypt. */
const passwords = 'ada:$2b$04$zEAQhP.4gsUEY20XNhGLUue9D6/oxC5sCNwfWqX3W5CrQizmiKpVm\n';

async function startRegistry(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-registry-'));
  const config = {
    version: '0.1',
    storage: { filesystem: { rootdirectory: join(directory, 'registry') } },
    http: { addr: '127.0.0.1:0' },
    auth: { htpasswd: { realm: 'test', path: join(directory, 'passwords') } },
  };
  writeFileSync(config.auth.htpasswd.path, passwords);
  writeFileSync(join(directory, 'config.yml'), JSON.stringify(config));
  const server = spawn('docker-registry', ['serve', join(directory, 'config.yml')], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const exited = once(server, 'exit');
  t.after(async () => {
    server.kill('SIGKILL');
    await exited;
    rmSync(directory, { recursive: true });
  });
  let log = '';
  server.stderr.on('data', (chunk) => (log += String(chunk)));
  const host = await until('the registry listens', () => /listening on ([\d.:]+)/.exec(log)?.[1]);
  return { host, directory };
}

const formats = {
  'Docker’s format': ['--format=v2s2'],
  'the OCI format with gzip': ['--format=oci'],
  'the OCI format with zstd': ['--format=oci', '--dest-compress-format=zstd'],
  'the OCI format with zstd:chunked': ['--format=oci', '--dest-compress-format=zstd:chunked'],
};

for (const [format, options] of Object.entries(formats))
  test(`an image in ${format} is pulled only with the login`, { skip }, async (t) => {
    const { host, directory } = await startRegistry(t);
    const name = `${host}/team/app:1`;
    const archive = await makeImage(t, { files: { format } });
    const push = ['--insecure-policy', 'copy', '--dest-tls-verify=false', `--dest-creds=${login}`];
    execFileSync('skopeo', [...push, ...options, `docker-archive:${archive}`, `docker://${name}`]);
    const store = new ImageStore(join(directory, 'images'), createSystemClock());
    const images = imageCacheFor(store, join(directory, 'cache'));
    const pull = (request: { name?: string; login?: string }) =>
      images.pull({ name, isolationLevel: 'sandbox', isPublicOnly: true, ...request }, () => {});
    for (const request of [{}, { login: 'ada:wrong' }, { login, name: `${name}0` }])
      await assert.rejects(pull(request), { code: 'NOT_FOUND' });
    const id = await pull({ login });
    assert.equal(readFileSync(join(directory, 'images', id, 'root', 'format'), 'utf8'), format);
  });
