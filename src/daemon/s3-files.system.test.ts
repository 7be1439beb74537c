/** Tests `files.s3` with a real controller and Garage. */
import assert from 'node:assert/strict';
import { globSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { garageSkipReason, startGarage } from '../../tests/support/garage.ts';
import { runCli } from '../cli/testing.ts';

/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.56.${(process.pid >> 8) % 256}.${process.pid % 256}`;

test('a controller keeps task files in S3, and keeps running while S3 is down', {
  skip: garageSkipReason,
}, async (context) => {
  const garage = await startGarage();
  const directory = await mkdtemp(join(tmpdir(), 's3-files-'));
  const home = join(directory, 'home');
  const muster = (...args: string[]) => runCli(args, { home, cwd: directory });
  const succeed = async (...args: string[]) => {
    const { code, stderr } = await muster(...args);
    assert.equal(code, 0, stderr);
    return stderr;
  };
  context.after(async () => {
    await muster('down', '--kill-tasks');
    await garage.stop();
    await rm(directory, { recursive: true, force: true });
  });
  const credentials = join(directory, 'credentials');
  await writeFile(credentials, `${garage.accessKeyId}:${garage.secretAccessKey}\n`, {
    mode: 0o600,
  });
  const settings = [
    ...['[files]', 's3 = "s3://files/muster"', `s3_endpoint = "${garage.endpoint}"`],
    ...[`s3_region = "${garage.region}"`, `s3_credentials_file = "${credentials}"`],
  ];
  await mkdir(home);
  await writeFile(join(home, 'muster.toml'), settings.join('\n'), { mode: 0o640 });
  await writeFile(join(directory, 'in'), 'lower');
  await succeed('up', '--detach', '--bind', bind);

  await succeed('run', '--input', 'in', '--output', 'out', '--', 'sh', '-c', 'tr a-z A-Z <in >out');
  assert.equal(await readFile(join(directory, 'out'), 'utf8'), 'LOWER');
  assert.deepEqual(globSync('blobs/??/*', { cwd: home }), []);
  assert.match(
    await succeed('admin', 'backup', 'backup'),
    /s3:\/\/files\/muster are not part of the backup/,
  );

  await garage.stop();
  const { stderr } = await muster('run', '--input', 'in', '--', 'true');
  assert.match(stderr, /S3 server is unreachable[^]*files\.s3_endpoint/);
  await succeed('run', '--', 'true');
});
