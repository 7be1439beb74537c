/** Tests `muster setup` where it cannot install a systemd unit: with OpenRC, and on NixOS. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { matrix } from './matrix.ts';
import { unpackedPackages } from './support/debian.ts';
import { Machine } from './support/machine.ts';
import { Owner } from './support/owner.ts';
import { shell } from './support/shell.ts';
import { startMachine } from './support/start-machine.ts';

const kind = matrix['debian-bare'];
let owner: Owner;

before(async () => {
  owner = new Owner(kind, new Machine({ isEmulated: false }));
  await startMachine(owner, async (root) => {
    const openRc = await unpackedPackages('openrc', kind.distribution, ['openrc']);
    await shell(
      'tar -C "$openRc" -c --exclude=./{dev,var} . | tar -C "$root" -x --skip-old-files --keep-directory-symlink',
      { openRc, root },
    );
  });
  await owner.run('install /srv/release/current /usr/local/bin/muster');
});
after(() => owner.machine.remove());

test('on NixOS, the setup changes nothing and prints the configuration', async () => {
  const output = await owner.run(
    'touch /etc/NIXOS; ! muster setup --yes; rm /etc/NIXOS; [ ! -e /usr/bin/bwrap ]',
  );
  assert.match(output, /systemd\.units\."muster\.service"/);
  assert.match(output, /nix-ld.*systemPackages.*gnutar.*"host0"\.allowedTCPPorts = [^;]*7443/s);
});

test('OpenRC runs the node, and stops its workloads only at shutdown', async () => {
  // systemd has booted the machine, so this hides it and adds the services that Alpine has at boot.
  await owner.run(`mv /run/systemd/system /run/systemd/hidden; rm /etc/init.d/*
    mkdir -p /run/openrc /etc/runlevels/default /etc/runlevels/shutdown; printf default >/run/openrc/softlevel
    printf '%s\\n' '#!/sbin/openrc-run' 'start() { :; }' | install /dev/stdin /etc/init.d/localmount
    openrc default`);
  assert.match(await owner.run('muster setup --yes; rc-status default'), /muster.*started/);
  const script = 'trap "echo saved >>/data/log; exit" TERM; sleep 999 & wait';
  await owner.run(`muster deploy saver --volume data:/data -- sh -c '${script}'`);
  const log = `find ${owner.home}/attempts/volumes -name log -exec cat {} +`;
  await owner.run('muster setup --yes; rc-service muster restart');
  assert.equal(await owner.run(log), '');
  await owner.run('openrc shutdown');
  assert.equal(await owner.run(log), 'saved');
  await owner.run('muster uninstall --data --force --yes');
  assert.equal(await owner.run('find /etc -name "muster*"'), '');
});
