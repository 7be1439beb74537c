/** Tests DNS in tasks on machines whose /etc/resolv.conf is a link that leaves /etc and /run. */
import assert from 'node:assert/strict';
import { chown, mkdir } from 'node:fs/promises';
import { describe, test } from 'node:test';
import { missingPackages } from '../../setup/system-packages.js';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const skip =
  missingPackages(['dnsmasq-base', 'slirp4netns']).length > 0 && 'needs dnsmasq and slirp4netns';

/** $0 is the real file. */
const prepare = `umask 022
mount -t tmpfs -o mode=755 tun /dev/net; mknod -m 666 /dev/net/tun c 10 200
mount -t tmpfs mnt /mnt; mount -t tmpfs lock /run/lock
echo 'nameserver 127.0.0.53' >"$0"
[ -e /mnt/resolv.conf ] || ln -s "$0" /mnt/resolv.conf
cp -a /etc /mnt/etc; ln -sf /mnt/resolv.conf /mnt/etc/resolv.conf; mount --bind /mnt/etc /etc
dnsmasq --conf-file=/dev/null --pid-file --no-resolv -z -a 127.0.0.53 --address=/example.org/192.0.2.7`;

describe('a linked resolv.conf', { skip }, () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  for (const [name, file, uid] of [
    ['wsl', '/mnt/resolv.conf', 0],
    ['wsl-user', '/mnt/resolv.conf', 65_534],
    ['nixos', '/run/lock/resolv.conf', 0],
  ] as const) {
    test(`${name}: a task resolves names in its own network`, async () => {
      const node = await bed.node(name);
      await node.machine.expect('sh', '-ec', prepare, file);
      await mkdir(node.home);
      await chown(node.home, uid, uid);
      await node.up(uid === 0 ? {} : { uid });
      const script = 'grep tap0 /proc/net/dev; getent ahostsv4 example.org';
      assert.match(
        await node.expect('run', '--network', '--', 'sh', '-ec', script),
        /192\.0\.2\.7/,
      );
    });
  }
});
