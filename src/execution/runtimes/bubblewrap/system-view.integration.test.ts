/** Tests for the host paths and the /etc that a sandbox sees. */

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, lstatSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { visibleInOpt } from '../../../domain/runtimes/opt-directories.ts';
import { recordEtcMounts, recordedEtcMounts } from '../../mounts/etc-mounts.ts';
import { PackagedEtc } from './packaged-etc.ts';
import { createEtc, type EtcSettings, etcUpdater } from './sandbox-etc.ts';
import { findPackageDirectories, findSystemView } from './system-view.ts';

/** A stand-in for the host's /etc, filled by a script, and the sandbox's copy in `../copy`. */
function hostWith(t: TestContext, setup: string, wallNow = Date.now) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-view-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const source = join(directory, 'etc');
  const copy = join(directory, 'copy');
  const sh = (script: string) =>
    execFileSync('sh', ['-ec', `umask 022; ${script}`], { cwd: source, encoding: 'utf8' }).trim();
  const list = () => sh('cd ../copy; find . ! -type d | cut -c3-').split('\n');
  mkdirSync(source);
  sh(setup);
  createEtc(copy);
  const generated = list();
  const updateEtc = etcUpdater(copy, { wallNow }, source);
  const update = (settings: Partial<EtcSettings> = {}) =>
    updateEtc({ isRoot: true, isLent: false, hiddenDirectories: [], ...settings });
  const shown = (settings?: Partial<EtcSettings>) => {
    update(settings);
    return list()
      .filter((path) => !generated.includes(path))
      .toSorted()
      .join(' ');
  };
  return { source, copy, sh, update, shown };
}

test('programs and libraries are visible, and home directories and data are not', async () => {
  const { directories, links } = await findSystemView('/unused');
  assert.ok(directories.includes('/usr'));
  const hidden = /^\/(etc|opt$|home|root|var|run|srv|mnt|sys(?!\/devices\/system$)|proc|tmp)/;
  for (const path of [...directories, ...links.map((link) => link.path)])
    assert.doesNotMatch(path, hidden);
});

test('the work of a non-admin sees unchanged and listed files, but no local setting', (t) => {
  const { source, sh, shown } = hostWith(
    t,
    `mkdir app R openmpi profile.d site; echo default | tee app/a.conf app/b.conf profile.d/pkg.sh >/dev/null
    md5sum app/* profile.d/* | awk '{ print " /etc/" $2, $1 }' >../status
    echo password | tee app/b.conf app/local.conf fstab profile.d/proxy.sh site/other >/dev/null
    touch R/Renviron openmpi/hosts profile.d/modules.sh site/listed`,
  );
  const packaged = new PackagedEtc(source, join(source, '../status'));
  packaged.refresh();
  const settings = { packaged, listed: ['/etc/site/listed'] };
  const others = 'openmpi/hosts profile.d/modules.sh profile.d/pkg.sh site/listed';
  assert.equal(shown(settings), `R/Renviron app/a.conf ${others}`);
  sh('sleep 0.02; echo password >>app/a.conf');
  assert.equal(shown(settings), `R/Renviron ${others}`);
});

test("a sandbox's /etc has no socket, no private file, and nothing of Muster or of a project", async (t) => {
  const { source, sh, shown } = hostWith(
    t,
    `mkdir app closed unlisted muster data stack; mkfifo -m 666 app/fifo
    touch app/open shadow closed/a unlisted/a muster/a app/muster.service data/a stack/.env stack/compose.yaml
    chmod 640 shadow; chmod 754 closed; chmod 751 unlisted; chmod 6777 app/open
    ln shadow hard; ln -s shadow soft; echo ann >passwd`,
  );
  const server = createServer().listen(join(source, 'socket'));
  await once(server, 'listening');
  t.after(() => server.close());
  sh('chmod 777 socket');
  assert.equal(shown({ hiddenDirectories: [join(source, 'data')] }), 'app/open soft');
  sh('cd ../copy; test ! -e soft; test ! -u app/open; test -x app/open; grep ^muster: passwd');
  const app = join(source, 'app');
  const data = join(source, 'data');
  assert.deepEqual(findPackageDirectories([source, app, data, join(source, 'absent')]), [data]);
});

test('a directory that a workload writes to is omitted, unless programs need it', async (t) => {
  const { source, shown } = hostWith(t, 'mkdir pihole ssl; touch pihole/password ssl/cert');
  const volumes = join(source, '../volumes');
  await recordEtcMounts(volumes, ['/etc/pihole', '/etc/ssl', '/etc/passwd', '/srv/data']);
  const recorded = recordedEtcMounts(volumes);
  assert.deepEqual(recorded.toSorted(), ['/etc/pihole', '/etc/ssl']);
  const workloadDirectories = recorded.map((path) => path.replace('/etc', source));
  assert.equal(shown({ workloadDirectories }), 'ssl/cert');
});

test('the copy follows changes of content, type and permissions, and keeps unchanged files', (t) => {
  const { sh, shown } = hostWith(t, 'mkdir a ../outside; touch a/x b c d same; ln -s ../outside e');
  assert.equal(shown(), 'a/x b c d e same');
  const inode = sh('ls -i ../copy/same');
  sh('rm -r a b e; touch a; echo new >c; chmod 600 d; mkdir e; touch e/x');
  assert.equal(shown(), 'a c e/x same');
  assert.equal(sh('cat ../copy/c; ls ../outside'), 'new');
  assert.equal(sh('ls -i ../copy/same'), inode);
});

/** A clock by which every file is old. The scripts wait for a tick of the kernel's clock instead. */
const muchLater = () => Date.now() + 60_000;

test('the copy is not compared again while nothing changes on the host', (t) => {
  const { sh, shown } = hostWith(t, 'mkdir a; touch a/x', muchLater);
  assert.equal(shown(), 'a/x');
  sh('touch ../copy/a/unnoticed');
  assert.equal(shown(), 'a/unnoticed a/x');
});

test('the copy is compared again while a change is too recent to rule out a second one', (t) => {
  let nowMs = 0;
  const { source, sh, shown } = hostWith(t, 'touch x', () => nowMs);
  nowMs = lstatSync(source).ctimeMs + 1000;
  assert.equal(shown(), 'x');
  sh('touch ../copy/noticed');
  assert.equal(shown(), 'x');
});

test('each kind of change reaches a copy that has been current for long', (t) => {
  const { sh, shown } = hostWith(t, 'mkdir -p a/b; touch a/b/x; ln -s old a/b/link', muchLater);
  const after = (change: string, settings?: Partial<EtcSettings>) => {
    shown();
    sh(`sleep 0.02; ${change}`);
    return shown(settings);
  };
  after('ln a/b/x ../hard');
  after('echo new >../hard');
  assert.equal(sh('cat ../copy/a/b/x'), 'new');
  after('ln -sfn new a/b/link');
  assert.equal(sh('readlink ../copy/a/b/link'), 'new');
  assert.equal(after('chmod 600 a/b/x'), 'a/b/link');
  assert.equal(after('chmod 644 a/b/x'), 'a/b/link a/b/x');
  assert.equal(after('touch top'), 'a/b/link a/b/x top');
  assert.equal(after('touch a/b/compose.yaml'), 'top');
  assert.equal(after('rm a/b/compose.yaml a/b/link'), 'a/b/x top');
  assert.equal(after('chmod 700 a'), 'top');
  assert.equal(after(':', { isLent: true }), '');
});

test('a file becomes visible to non-admins when it matches its package again', (t) => {
  const record = `md5sum conf | awk '{ print " /etc/" $2, $1 }' >../status`;
  const { source, sh, shown } = hostWith(t, `echo a >conf; ${record}; echo b >conf`, muchLater);
  const packaged = new PackagedEtc(source, join(source, '../status'));
  const after = (change: string) => {
    sh(`sleep 0.02; ${change}`);
    packaged.refresh();
    return shown({ packaged });
  };
  assert.equal(after(':'), '');
  assert.equal(after('echo a >conf'), 'conf');
  assert.equal(after('echo b >conf'), '');
  assert.equal(after(record), 'conf');
});

test('swapping a directory for a link during the copy reveals nothing behind the link', async (t) => {
  const { source, copy, update } = hostWith(
    t,
    'mkdir app ../closed; echo open >app/x; echo secret >../closed/x; chmod 700 ../closed; ln -s "$PWD/../closed" link',
  );
  const swap = `const { renameSync: move } = require('fs'); console.log();
    for (;;) { move('app', 'spare'); move('link', 'app'); move('spare', 'link'); }`;
  const attacker = spawn(process.execPath, ['-e', swap], { cwd: source });
  await once(attacker.stdout, 'data');
  const seen = new Set<string>();
  for (let round = 0; round < 500; round++) {
    update();
    const app = join(copy, 'app');
    if (existsSync(join(app, 'x')) && lstatSync(app).isDirectory())
      seen.add(readFileSync(join(app, 'x'), 'utf8'));
  }
  attacker.kill('SIGKILL');
  await once(attacker, 'exit');
  assert.ok(!seen.has('secret\n'));
});

test('a node without root shows only listed entries, and a lent machine also no profiles', (t) => {
  const { shown } = hostWith(
    t,
    'mkdir maven; touch fstab matplotlibrc profile maven/m2.conf maven/settings.xml',
  );
  assert.equal(shown(), 'fstab matplotlibrc maven/m2.conf maven/settings.xml profile.node');
  assert.equal(shown({ isRoot: false }), 'matplotlibrc maven/m2.conf profile.node');
  assert.equal(shown({ isLent: true }), 'matplotlibrc maven/m2.conf');
});

test('of /opt, only toolchains and the directories that the owner lists are visible', () => {
  const names = ['stacks', 'rocm-6.1.0', 'miniconda3', 'jupyterhub', 'tool', 'other'];
  const visible = ['/opt/rocm-6.1.0', '/opt/miniconda3', '/opt/tool', '/opt/other'];
  assert.deepEqual(visibleInOpt(names, ['tool', '/opt/other', '../root']), visible);
});
