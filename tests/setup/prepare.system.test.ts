/** Tests that packages are installed only with consent, and that their services stay disabled. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';

const skip = !existsSync('/etc/debian_version') && 'needs Debian';
const directory = mkdtempSync(join(tmpdir(), 'muster-prepare-'));
after(() => rmSync(directory, { recursive: true }));

/** Requests a package with an `apt-get` that only records its arguments. An answer is typed in a terminal. */
function request({ answer, CI = '' }: { answer?: string; CI?: string }) {
  const bin = mkdtempSync(join(directory, 'bin-'));
  const log = join(bin, 'log');
  writeFileSync(join(bin, 'apt-get'), `#!/bin/sh\necho "$@" >'${log}'`, { mode: 0o755 });
  const module = JSON.stringify(join(import.meta.dirname, 'prepare.js'));
  const CODE = `await (await import(${module})).ensurePackages(['wrk'])`;
  const env = { PATH: bin, CI, CODE, BUN: process.execPath };
  const command = '"$BUN" -e "$CODE"';
  const { status, stdout } =
    answer === undefined
      ? spawnSync('/bin/sh', ['-c', command], { env })
      : spawnSync('/usr/bin/script', ['-qec', command, '/dev/null'], { env, input: `${answer}\n` });
  assert.match(String(stdout), /not installed:\s+wrk/);
  return { status, aptArguments: existsSync(log) ? readFileSync(log, 'utf8') : '' };
}

test('packages are listed, and installed only after a confirmation or with CI=true', {
  skip,
}, () => {
  for (const refusal of [{}, { answer: '' }, { answer: 'n' }, { CI: 'false' }])
    assert.deepEqual(request(refusal), { status: 1, aptArguments: '' }, JSON.stringify(refusal));
  for (const consent of [{ answer: 'y' }, { CI: 'true' }])
    assert.match(request(consent).aptArguments, / install .* wrk$/m);
});

test("a package's installation script neither enables nor starts its service", { skip }, () => {
  const [, PATH] = /DPkg::Path=(.*) install /.exec(request({ CI: 'true' }).aptArguments) ?? [];
  const root = join(directory, 'root');
  for (const path of ['lib', 'etc'])
    mkdirSync(join(root, path, 'systemd/system'), { recursive: true });
  writeFileSync(
    join(root, 'lib/systemd/system/example.service'),
    '[Install]\nWantedBy=multi-user.target\n',
  );
  // The host has no such service, so a real attempt to start it would fail.
  const script = `deb-systemd-helper enable example.service
    deb-systemd-invoke start example.service
    invoke-rc.d --disclose-deny example start
    deb-systemd-helper --quiet was-enabled example.service || echo disabled`;
  const env = { PATH, DPKG_ROOT: root, DPKG_MAINTSCRIPT_PACKAGE: 'example' };
  const { stdout, stderr } = spawnSync('sh', ['-ec', script], { env, encoding: 'utf8' });
  assert.deepEqual([stdout, stderr], ['disabled\n', '']);
  assert.deepEqual(readdirSync(join(root, 'etc/systemd/system')), []);
});
