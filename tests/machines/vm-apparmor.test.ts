/**
 * Runs a node under real AppArmor with Ubuntu's profile for bubblewrap, a current Docker and ufw. The machine
 * is emulated and slow, so it tests only the features that these affect.
 */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { image } from './support/image.ts';
import { Machine } from './support/machine.ts';
import { helperPackages, type MachineKind } from './support/machine-kind.ts';
import { Owner } from './support/owner.ts';
import { quote } from './support/shell.ts';
import { startMachine } from './support/start-machine.ts';

const kind: MachineKind = {
  title: 'AppArmor',
  description: 'Debian testing with AppArmor, Docker and ufw',
  host: 'vm',
  distribution: { suite: 'forky', architecture: 'amd64' },
  packages: [
    ...helperPackages,
    ...['apparmor', 'apparmor-profiles', 'docker.io', 'docker-cli', 'mount', 'passwd', 'ufw'],
  ],
  // Compiling the profiles of programs that are not installed would take minutes.
  customise: `cd /etc/apparmor.d
    find . -maxdepth 1 -type f ! -name runc ! -name slirp4netns ! -name unprivileged_userns -delete
    cp /usr/share/apparmor/extra-profiles/bwrap-userns-restrict .
    ufw allow 23/tcp
    sed -i s/^ENABLED=no/ENABLED=yes/ /etc/ufw/ufw.conf`,
  installation: 'executable',
  outcomes: {},
};

describe(kind.description, () => {
  let owner: Owner;
  before(async () => {
    owner = new Owner(kind, new Machine({ isEmulated: true }));
    await startMachine(owner);
  });
  after(() => owner.machine.remove());

  /** Waits in the guest, because each new session is slow. */
  const until = (condition: string) =>
    owner.run(`timeout 120 sh -c ${quote(`until ${condition}; do sleep 1; done`)}`);

  test('the setup enables sandboxes for the node, and for no other program', async () => {
    const report = await owner.run('/srv/release/current setup --yes');
    for (const feature of [
      'sandbox',
      'volume backups',
      'replication',
      'served shares',
      'the node may open',
    ])
      assert.match(report, new RegExp(`^ok +${feature}`, 'm'));
    const outside = await owner.attempt('bwrap --bind / / --cap-add ALL setpriv --reuid=1 true');
    assert.match(outside.output, /setresuid failed/);
  });

  test('exec enters a sandbox, whose volume can be exported', async () => {
    const id = await owner.run(
      `muster run --quiet --detach --volume files:/data -- sh -c '>/data/started; exec sleep 9999'`,
    );
    await until(`find ${owner.home}/attempts -name started | grep -q .`);
    await owner.run(`muster exec ${id} -- sh -c 'cat /proc/self/attr/current >/data/file'`);
    assert.match(await owner.run('muster volumes export files | tar -xO'), /^muster \(/m);
    // The task occupies the only CPU.
    await owner.run(`muster tasks cancel ${id}`);
  });

  test('a program below a shell in Docker receives SIGTERM', async () => {
    const trainer = `trap 'cat /proc/self/attr/current >/data/saved; exit' TERM; >/data/training; busybox sleep 9999 & wait`;
    const id = await owner.run(
      `muster run --quiet --detach --image ${image} --volume model:/data -- sh -c ${quote(`sh -c ${quote(trainer)}; echo next`)}`,
    );
    await until(`find ${owner.home}/attempts -name training | grep -q .`);
    await owner.run(`muster tasks cancel ${id}`);
    await until(`grep -rqs --include=saved 'docker-default (enforce)' ${owner.home}/attempts`);
  });

  test('restic backs up the volume of a running container, and restores its owners and modes', async () => {
    const writer =
      'cd /data; echo precious >new; busybox chown 999:70 new; busybox chmod 600 new; busybox mv new rows';
    const id = await owner.run(
      `muster run --quiet --detach --image ${image} --volume db:/data -- sh -c '${writer}; exec busybox sleep 9999'`,
    );
    const rows = (volume: string) => `${owner.home}/attempts/volumes/${volume}/files/rows`;
    const inspect = (volume: string) =>
      owner.run(`stat -c '%u:%g %a' ${rows(volume)}; cat ${rows(volume)}`);
    await owner.run('echo correct-horse | muster secrets set RESTIC_PASSWORD');
    await until(`test -e ${rows('db')}`);
    await owner.run('muster backup db --to box');
    await owner.run(`muster tasks cancel ${id}`);
    await owner.run('muster restore db --into copy');
    assert.equal(await inspect('copy'), await inspect('db'));
  });

  test('a published port is open to the LAN until its service is removed', async () => {
    await owner.run(`muster deploy web --image ${image} --publish 8080:80 -- httpd -f -h /etc`);
    await until(`grep -q 'dport 8080 -s 10.45.0.0/24' /etc/ufw/user.rules`);
    assert.equal((await owner.curl('http://box:8080/greeting')).output, 'in the image');
    await owner.run('muster services remove web --yes');
    await until('! grep -q 8080 /etc/ufw/user.rules');
  });
});
