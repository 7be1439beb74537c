/** Tests the installation of helper programs with stand-ins, which reject prompts and unknown packages. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { packageChanges } from './setup-machine.ts';

const common = {
  bubblewrap: 'bwrap',
  nftables: 'nft',
  'python3-pip': 'pip3',
  rclone: 'rclone',
  rsync: 'rsync',
  runc: 'runc',
  slirp4netns: 'slirp4netns',
  tar: 'tar',
  'util-linux': 'setpriv unshare',
};
const enterprise = { ...common, iproute: 'ip', catatonit: 'catatonit' };
const others = { ...common, restic: 'restic', iproute2: 'ip' };
/** The programs in each package, by the command that installs it without a prompt. */
const repositories = {
  'dnf install -y': { ...enterprise, restic: 'restic' },
  'pacman -S --needed --noconfirm': { ...others, 'python-pip': 'pip3', catatonit: 'catatonit' },
  'zypper --non-interactive install': { ...others, catatonit: 'catatonit' },
  'apk add --no-cache': {
    ...others,
    'py3-pip': 'pip3',
    'util-linux': 'unshare',
    setpriv: 'setpriv',
    'tini-static': 'tini-static',
  },
};

/** Returns a function that plans the changes on a machine with only this package manager. */
async function machineWith(t: TestContext, command: string, packages: Record<string, string>) {
  const PATH = await mkdtemp(join(tmpdir(), 'muster-packages-'));
  t.after(() => rm(PATH, { recursive: true }));
  const [program = '', ...options] = command.split(' ');
  const cases = Object.entries(packages).map(([name, files]) => `${name}) all="$all ${files}" ;;`);
  const script = `#!/bin/sh
    for option in ${options.join(' ')}; do [ "$1" = "$option" ] || exit 2; shift; done
    for name; do case $name in ${cases.join(' ')} *) echo "no package $name" >&2; exit 1 ;; esac; done
    for name in $all; do /bin/cp "$0" "$PATH/$name"; done`;
  await writeFile(join(PATH, program), script, { mode: 0o755 });
  return (hasVirtualIp = false) =>
    packageChanges({ env: {}, note: async () => {} }, { PATH, hasVirtualIp });
}

for (const [command, packages] of Object.entries(repositories)) {
  test(`${command} installs every helper program`, async (t) => {
    const plan = await machineWith(t, command, packages);
    const [change = assert.fail('nothing is planned')] = await plan();
    await change.apply();
    assert.deepEqual(await plan(), []);
    assert.match((await plan(true))[0]?.description ?? '', /: keepalived$/);
  });
}

test('a package that the distribution lacks is reported, and the others are installed', async (t) => {
  const plan = await machineWith(t, 'dnf install -y', enterprise);
  const [change = assert.fail('nothing is planned')] = await plan();
  await assert.rejects(change.apply(), { message: 'dnf cannot install restic' });
  assert.equal((await plan())[0]?.description, 'install with dnf: restic');
});
