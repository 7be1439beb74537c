/** Tests the detection of containers and their network mode. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { test } from 'node:test';
import { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { testTree } from '../testing/file-tree.ts';
import { containerOf, hasContainerNetwork } from './machine-profile.ts';

const lo = { 'sys/class/net/lo/ifindex': '1\n', 'sys/class/net/lo/iflink': '1\n' };
const veth = {
  'sys/class/net/eth0/ifindex': '6\n',
  'sys/class/net/eth0/iflink': '7\n',
  'sys/class/net/eth0/uevent': 'INTERFACE=eth0\nIFINDEX=6\n',
};
const macvlan = { ...veth, 'sys/class/net/eth0/uevent': 'DEVTYPE=macvlan\nINTERFACE=eth0\n' };
const bridge = { 'sys/class/net/docker0/ifindex': '3\n', 'sys/class/net/docker0/iflink': '3\n' };

async function detect(tree: Readonly<Record<string, string>>) {
  const root = await testTree(tree);
  const files = new KernelFiles(root);
  const seen = [await containerOf(files), await hasContainerNetwork(files)];
  await rm(root, { recursive: true });
  return seen;
}

test('distinguishes a container on an engine network from one on the host network', async () => {
  const docker = { '.dockerenv': '', ...lo };
  assert.deepEqual(await detect({ ...docker, ...veth }), ['docker', true]);
  assert.deepEqual(await detect({ ...docker, ...veth, ...bridge }), ['docker', false]);
  assert.deepEqual(await detect({ ...docker, ...macvlan }), ['docker', false]);
  assert.deepEqual(await detect({ ...docker }), ['docker', false]);
  assert.deepEqual(await detect({ ...lo, ...veth }), [undefined, false]);
});
