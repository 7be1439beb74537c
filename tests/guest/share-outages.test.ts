/** Served shares through outages, crashes and reboots. The client machine must never stay hung. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { type ServedShare, serveShare, untilIn } from './support/served-share.ts';

describe('served shares in outages', () => {
  let lab: ServedShare;
  before(async () => {
    lab = await serveShare();
  });
  after(() => lab.remove());

  const waitFor = (file: string) => `until [ -e ${file} ]; do sleep 1; done`;

  test('a writer that was given up in an outage cannot overwrite a later result', async () => {
    const id = await lab.startWriter('out');
    await lab.cut();
    // Only the server's revocation may keep this relay from delivering the writes.
    const relay = await lab.rig.expect('pgrep -f "__share [r]elay rw"');
    await lab.rig.expect(`kill -STOP ${relay}`);
    await lab.nas.expect(`muster tasks cancel ${id}; ! muster tasks wait ${id}`);
    await lab.run('nas', 'printf NEW >out');
    await lab.heal();
    await lab.rig.expect(`kill -CONT ${relay}`);
    await lab.untilReleased();
    assert.equal(await lab.nas.expect('cat /srv/lab/out'), 'NEW');
  });

  test('the abandoned mount leaves nothing behind, and the node mounts the share again', async () => {
    await untilIn(lab.rig, '! pgrep -f "_[_]share" && ! grep nfs4 /proc/mounts');
    assert.equal(await lab.run('rig', 'cat out'), 'NEW');
  });

  test('a writer keeps its lock through an outage, and a restart of the daemons and gateways', async () => {
    const script = `exec >kept; flock 1; echo one; touch locked; ${waitFor('go')}; echo two`;
    const id = await lab.start('rig', script);
    await untilIn(lab.nas, '[ -e /srv/lab/locked ]');
    await lab.cut();
    const restart = 'pkill -9 -f "_[_]gateway"; systemctl restart muster';
    await Promise.all([lab.nas.expect(restart), lab.rig.expect(restart)]);
    await lab.heal();
    assert.equal(await lab.run('nas', 'flock -n kept echo free || touch go'), '');
    assert.equal(await lab.attemptsOf(id), 1);
    assert.equal(await lab.nas.expect('cat /srv/lab/kept'), 'one\ntwo');
  });

  test('after a reboot of the server, a reader continues and a writer runs again', async () => {
    await lab.nas.expect('cd /srv/lab; head -c 8M /dev/urandom >large; sha256sum <large >sum');
    const read = `{ head -c 1M; ${waitFor('rebooted')}; cat; } <large | sha256sum | cmp - sum`;
    const reader = await lab.start('rig', read, 'ro');
    await untilIn(lab.rig, 'pgrep -x sha256sum');
    const writer = await lab.startWriter('reboot');
    await lab.nas.reboot();
    await untilIn(lab.nas, 'touch /srv/lab/rebooted; muster nodes list');
    assert.deepEqual([await lab.attemptsOf(reader), await lab.attemptsOf(writer)], [1, 2]);
  });

  test('a task that waits for a dead server can be cancelled', async () => {
    const id = await lab.startWriter('dead');
    // The control link stays up. Inside its namespace, the server drops every reply.
    const inServer = 'nsenter --net --target "$(pgrep -of "muster-[n]fsd")" ip link set lo';
    await lab.nas.expect(`${inServer} down; muster tasks cancel ${id}; ! muster tasks wait ${id}`);
    await lab.untilReleased();
    await lab.nas.expect(`${inServer} up`);
  });

  test('a mount is abandoned although the daemon was killed during the outage', async () => {
    const id = await lab.startWriter('orphan');
    await lab.cut();
    await lab.rig.expect(`kill -9 $(systemctl show --value -p MainPID muster); systemctl stop muster
      pkill -9 -x python3`);
    await lab.untilReleased();
    await lab.heal();
    await lab.rig.expect('systemctl start muster');
    assert.equal(await lab.attemptsOf(id), 2);
  });

  test('the client shuts down during an outage', async () => {
    const id = await lab.startWriter('shutdown');
    await lab.rig.expect('mkdir -p /var/log/journal; journalctl --flush');
    await lab.cut();
    await lab.rig.reboot();
    const journal = await lab.rig.expect('journalctl --boot=-1 _PID=1 --grep muster');
    assert.doesNotMatch(journal, /muster.*(timed out|still around)/i);
    assert.equal(await lab.attemptsOf(id), 2);
  });
});
