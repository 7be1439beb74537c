/** The short path through served shares that CI runs: the tunnel, and a writer that is given up. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { type ServedShare, serveShare, untilIn } from './support/served-share.ts';

describe('NFS through the tunnel', () => {
  let lab: ServedShare;
  before(async () => {
    lab = await serveShare();
  });
  after(() => lab.remove());

  test('another node writes as the owner, and neither machine has an NFS port', async () => {
    assert.equal(await lab.run('rig', 'echo one >a; stat -fc %T .'), 'nfs');
    assert.equal(await lab.nas.expect('cd /srv/lab; cat a; stat -c %U:%G a'), 'one\nuser:user');
    for (const guest of [lab.nas, lab.rig])
      assert.doesNotMatch(await guest.expect('ss -Htuln'), /:(111|2049|2050)\b/);
  });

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
});
