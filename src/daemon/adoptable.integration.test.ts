/** Tests which data directories `muster setup` refuses to give to root. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { readConfigFile } from '../platform/config/config-file.ts';
import { loadConfig } from '../platform/config/model/config.ts';
import { readSecretSetting } from '../platform/config/secret-file.ts';
import { adoptionObstacle, copySecretFiles, restrictModes } from './adoptable.ts';

const uid = process.getuid?.() || 1000;

async function homeWith(t: TestContext, script: string): Promise<string> {
  const cwd = await mkdtemp(join(tmpdir(), 'adoptable-'));
  t.after(() => rm(cwd, { recursive: true }));
  execSync(`mkdir -p attempts/volumes/data/files && chown ${uid} . && ${script}`, { cwd });
  return cwd;
}

for (const [script, expected] of [
  ['ln -s /etc logs', /logs is a symbolic link/],
  ['ln -s /etc attempts/volumes/other', /other is a symbolic link/],
  ['cd attempts/volumes/data; rmdir files; ln -s /etc files', /files is a symbolic link/],
  [`echo 'worker.suspend_command = ["/bin/id"]' >muster.toml`, /would run as root/],
  [`echo 'otlp.headers_file = "/etc/shadow"' >muster.toml`, /file of another user/],
  [`echo 'otlp.headers_file = "/tmp/created/later"' >muster.toml`, /missing file/],
  [`echo 'worker.microvm_kernel = "/tmp/vmlinuz-1"' >muster.toml`, /root would read/],
  [`echo 'store = "sqlite:../../../etc/passwd"' >muster.toml`, /outside the data directory/],
  [`echo '{"directories":["/usr"],"writable_directories":["/usr"]}' >lending.json`, /write \/usr/],
] as const)
  test(`adoption is refused after: ${script}`, async (t) => {
    assert.match(String(await adoptionObstacle(await homeWith(t, script), uid)), expected);
  });

test('only its owner’s node is adopted, and only the files of workloads keep lax modes', async (t) => {
  const files = 'attempts/volumes/data/files';
  const home = await homeWith(
    t,
    `touch muster.toml store.sqlite; chmod -R 777 .; ln -s /etc ${files}`,
  );
  assert.match(String(await adoptionObstacle(home, uid + 1)), /another user/);
  assert.equal(await adoptionObstacle(home, uid), undefined);
  await restrictModes(home);
  for (const [path, mode] of Object.entries({
    'muster.toml': 0o755,
    'store.sqlite': 0o700,
    [files]: 0o777,
  }))
    assert.equal((await stat(join(home, path))).mode & 0o777, mode, path);
});

test('a secret file that becomes a link during or after the adoption is not followed', async (t) => {
  const cwd = await homeWith(t, `echo own >secret; chown ${uid} secret`);
  const script = `echo 'otlp.headers_file = "${cwd}/secret"' >muster.toml`;
  const early = await homeWith(t, script);
  const late = await homeWith(t, script);
  await copySecretFiles(early, early, uid);
  execSync('ln -sf /etc/passwd secret', { cwd });
  const config = loadConfig({ flags: {}, env: {}, file: await readConfigFile(early, null) });
  assert.equal(await readSecretSetting(config, 'otlp.headers_file'), 'own');
  await assert.rejects(copySecretFiles(late, late, uid), /not a regular file of the node's user/);
});
