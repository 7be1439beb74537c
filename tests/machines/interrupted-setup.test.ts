/** Kills `muster setup` at each step of an adoption, and checks that repeating it loses nothing. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { matrix } from './matrix.ts';
import { Machine } from './support/machine.ts';
import { bySudo, Owner } from './support/owner.ts';
import { quote } from './support/shell.ts';
import { startMachine } from './support/start-machine.ts';

const kind = matrix['debian-bare'];
const setup = `${bySudo} muster setup --yes`;
const original = '/home/user/.local/share/muster';
let owner: Owner;

before(async () => {
  owner = new Owner(kind, new Machine({ isEmulated: false }));
  await startMachine(owner);
  await owner.run('install /srv/release/current /usr/local/bin/muster');
});
after(() => owner.machine.remove());

async function asUser(script: string): Promise<void> {
  const { status, output } = await owner.machine.run('user', script);
  assert.equal(status, 0, output);
}

/** Runs the setup, and kills its process group when `program` has ended and `condition` holds. */
async function killAfter(program: string, condition = 'true'): Promise<void> {
  const wrapper = `#!/bin/sh
    PATH=/usr/bin:/usr/sbin; ${program} "$@" || exit
    if ${condition}; then kill -9 0; fi`;
  const path = `/usr/local/bin/${program}`;
  const { status, output } = await owner.attempt(`trap 'rm ${path}' EXIT
    echo ${quote(wrapper)} | install /dev/stdin ${path}; setsid env ${setup}`);
  assert.equal(status, 137, `not killed after ${program}, ${condition}:\n${output}`);
}

test('a setup that was killed inside dpkg installs the packages when it is repeated', async () => {
  await owner.run(`printf '%s\\n' '#!/bin/sh' 'rm $0; kill -9 $(cat /run/setup.pid) $(pidof apt-get dpkg)' |
      install /dev/stdin /usr/local/bin/ldconfig
    echo 'DPkg::Path "/usr/local/bin:/usr/sbin:/usr/bin";' >/etc/apt/apt.conf.d/path
    ${setup} --no-start & echo $! >/run/setup.pid; ! wait $!`);
  assert.notEqual(await owner.run('dpkg --audit; ls /var/lib/dpkg/updates'), '');
  await owner.run(`${setup} --no-start`);
  assert.equal(await owner.run('dpkg --audit; ls /var/lib/dpkg/updates'), '');
});

test('a setup is killed while a service saves its data, and then during the copy', async () => {
  const saver =
    'trap "touch /data/stopping; sleep 5; echo saved >>/data/log; exit" TERM; sleep 999 & wait';
  await owner.run('loginctl enable-linger user');
  await asUser(`umask 077; mkdir -p ${original}; echo a=secret >~/headers
    echo 'otlp.headers_file = "/home/user/headers"' >${original}/muster.toml
    muster daemon install; muster deploy saver --volume data:/data -- sh -c '${saver}'`);
  await owner.run(`setsid env ${setup} &
    until [ -e ${original}/attempts/volumes/data/files/stopping ]; do kill -0 $!; sleep 0.1; done
    kill -9 -$!`);
  for (const program of ['cp', 'chown', 'sync']) await killAfter(program);
});

test('until the original is renamed, the user can continue to use it', () =>
  asUser(`systemctl --user start muster; muster services remove saver --yes
    muster run --volume data:/data -- sh -c 'echo later >>/data/log'`));

test('after kills at the remaining steps, the setup succeeds with all data', async () => {
  await killAfter('sync', `[ ! -e ${original} ]`);
  await owner.run(`[ ! -e ${owner.home} ]`);
  assert.match(await owner.run('muster setup --dry-run'), /finish the interrupted adoption/);
  await killAfter('sync', `[ -e ${owner.home} ]`);
  for (const verb of ['daemon-reload', 'enable']) await killAfter('systemctl', `[ $3 = ${verb} ]`);
  await owner.run(setup);
  const log = await owner.run('muster run --volume data:/data -- cat /data/log');
  assert.match(log, /^saved$.*^later$/ms);
  await asUser('muster run -- true');
  assert.equal(await owner.run('ls -d /var/lib/muster*'), owner.home);
  assert.equal(await owner.run('find /home/user -name muster.service'), '');
});

test('the user cannot redirect a secret file of the adopted node', async () => {
  await asUser('ln -sf /etc/shadow ~/headers');
  const path = `$(grep headers_file ${owner.home}/muster.toml | cut -d'"' -f2)`;
  assert.equal(await owner.run(`cat ${path}`), 'a=secret');
});

test('no copy of the keys is left in the home directory', async () => {
  assert.equal(await owner.run('find /home/user -name ca.key -o -name "*.before-setup"'), '');
});
