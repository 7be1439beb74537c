/** Follows the README, the demo and the first tutorial in order, on one machine, as an ordinary user. */
import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import { cloneMuster } from '../support/clone.ts';
import type { ExecuteOptions, Running } from '../support/execute.ts';
import type { Machine } from '../support/machine.ts';
import { useTestBed } from '../support/test-bed.ts';
import { codeBlocks, followBlocks } from '../support/tutorial.ts';

describe('the first hour', () => {
  let clone: string;
  let home: string;
  let laptop: Machine;
  let npm: Running;
  let siteUrl: string;

  useTestBed(async (bed) => {
    clone = join(bed.directory, 'clone');
    home = join(bed.directory, 'user');
    await cloneMuster(clone, { startsBuilds: true });
    laptop = await bed.machine('laptop');
    await laptop.expect('install', '-d', '-o', '65534', home);
    // The files in node_modules are hard links to those of this checkout, and keep their owner.
    await laptop.expect('find', clone, '-type', 'd', '-exec', 'chown', '65534', '{}', '+');
  });

  /** Runs a command line in a new terminal in the clone. */
  const start = (line: string, options: ExecuteOptions = {}): Running => {
    const user = ['--reuid=65534', '--regid=65534', '--clear-groups'];
    // Probing container engines is slow, and no step uses an image.
    const env = {
      HOME: home,
      TMPDIR: home,
      SHELL: '/bin/bash',
      no_proxy: '*',
      MUSTER_WORKER_ISOLATION_MAX: 'sandbox',
    };
    return laptop.start('setpriv', [...user, 'sh', '-c', `exec ${line}`], {
      cwd: clone,
      env,
      isLongRunning: true,
      ...options,
    });
  };
  const expect = async (line: string) => {
    const { exitCode, stdout, stderr } = await start(line).ended;
    assert.equal(exitCode, 0, `${line}\n${stdout}${stderr}`);
    return stdout + stderr;
  };
  const openShell = () => start('bash -euo pipefail', { stdin: '', keepStdinOpen: true });
  const siteResponds = async () => (await start(`curl -fsm 20 ${siteUrl}`).ended).exitCode === 0;

  async function npmStart(): Promise<void> {
    npm = start('npm start');
    await until('the node is up', () => /Stop +Ctrl-C$/m.test(npm.stdout));
  }

  async function pressCtrlC(): Promise<void> {
    npm.signal('SIGINT');
    assert.match((await npm.ended).stderr, /have stopped\.\nData on disk is kept/);
    assert.equal(await laptop.expect('ss', '-Htuln'), '');
    // The machine's init process has one child.
    await until('no process remains', () => laptop.processes().length === 2);
  }

  test('Ctrl-C also stops the background builds', async () => {
    await npmStart();
    assert.ok(laptop.processes().some(({ commandLine }) => commandLine.includes('tools/site.ts')));
    await pressCtrlC();
    await assert.rejects(readFile(join(clone, 'dist/docs/fingerprint')), 'the build continued');
  });

  test("the README's first task, table and examples work", async () => {
    await npmStart();
    assert.match(await expect('./muster run -- uname -a'), /^Linux laptop/);
    const readme = await readFile(join(clone, 'README.md'), 'utf8');
    const lines = readme.match(/(?<=\| `)\.\/muster .*(?=` \|$)/gm) ?? [];
    assert.equal(lines.length, 4);
    let output = '';
    for (const line of lines) output += await expect(line);
    siteUrl = /^http:\/\/\S+/m.exec(output)?.[0] ?? assert.fail(output);
    assert.ok(await siteResponds());

    const blocks = await codeBlocks('README.md');
    const first = blocks.findIndex(({ code }) => code.startsWith('cd examples'));
    const last = blocks.findIndex(({ code }) => code.includes('mem read'));
    assert.ok(first > 0 && last > first);
    const path = { language: 'sh', code: `${/`(export PATH=.*)`/.exec(readme)?.[1]}\n` };
    // The transcript needs two machines and conda-forge. The peers tier runs its command.
    const runnable = blocks.slice(first, last + 1).filter(({ language }) => language !== 'console');
    await followBlocks(openShell(), [path, ...runnable]);
  });

  test('a second node names the one that holds its port', async () => {
    for (const flags of ['', '--bind 127.44.0.1 --http-port 7444']) {
      const second = start(`env MUSTER_HOME=${home}/second ./muster up --detach ${flags}`);
      assert.match((await second.ended).stderr, /in use by the Muster node laptop of cluster/);
    }
  });

  test('the demo survives the loss of a node beside that cluster, and cleans up', async () => {
    const output = await expect('env MUSTER_SERVER=another-cluster ./muster lab --demo');
    const [, victim, afterwards = ''] = /^# (lab-\d) fails(.*)/ms.exec(output) ?? [];
    assert.match(afterwards, /^Hello from lab-\d .*^\$ \.\/muster mem read .*^still here$/ms);
    assert.equal(afterwards.match(new RegExp(`^item \\d ran on (?!${victim})`, 'gm'))?.length, 4);
    assert.doesNotMatch((await readdir(home)).join(), /muster-lab/);
  });

  test('the first tutorial works beside that cluster', async () => {
    const [first, ...blocks] = await codeBlocks('docs/tutorials/first-cluster.md');
    const lab = start(first?.code ?? '');
    const pasted = await until(
      'the lab is ready',
      () => /export MUSTER_HOME=.*\n/.exec(lab.stderr)?.[0],
    );
    await followBlocks(openShell(), [{ language: 'sh', code: pasted }, ...blocks]);
    lab.signal('SIGINT');
    assert.equal((await lab.ended).exitCode, 0);
  });

  test('Ctrl-C leaves no process and no port, and the next start brings everything back', async () => {
    const handle = (await expect('./muster mem alloc 1m --persist --quiet')).trim();
    await expect(`echo kept | ./muster mem write ${handle}`);
    await pressCtrlC();
    await npmStart();
    await until('the site responds again', siteResponds);
    assert.equal(await expect(`./muster mem read ${handle} --length 4`), 'kept');
    await expect('./muster system restart');
    await pressCtrlC();
  });
});
