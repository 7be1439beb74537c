/** Tests for the host paths and the /etc that a sandbox sees. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, lstatSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { recordEtcMounts, recordedEtcMounts } from '../../mounts/etc-mounts.ts';
import { PackagedEtc } from './packaged-etc.ts';
import { createEtc, type EtcSettings, updateEtc } from './sandbox-etc.ts';
import { findPackageDirectories, findSystemView, visibleInOpt } from './system-view.ts';

/** A stand-in for the host's /etc, filled by a script, and the sandbox's copy in `../copy`. */
function hostWith(t: TestContext, setup: string) {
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
  const update = (settings: Partial<EtcSettings> = {}) =>
    updateEtc(copy, { isRoot: true, isLent: false, hiddenDirectories: [], ...settings }, source);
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
