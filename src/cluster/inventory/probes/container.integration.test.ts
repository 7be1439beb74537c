import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { test } from 'node:test';
import { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import { testTree } from '../testing/file-tree.ts';
import { containerOf, hasContainerNetwork } from './machine-profile.ts';

const lo = { 'sys/class/net/lo/ifindex': '1\n', 'sys/class/net/lo/iflink': '1\n' };
const cable = {
  'sys/class/net/eth0/ifindex': '6\n',
  'sys/class/net/eth0/iflink': '7\n',
  'sys/class/net/eth0/uevent': 'INTERFACE=eth0\nIFINDEX=6\n',
};
const macvlan = { ...cable, 'sys/class/net/eth0/uevent': 'DEVTYPE=macvlan\nINTERFACE=eth0\n' };
const bridge = { 'sys/class/net/docker0/ifindex': '3\n', 'sys/class/net/docker0/iflink': '3\n' };

async function look(tree: Readonly<Record<string, string>>) {
  const root = await testTree(tree);
  const files = new KernelFiles(root);
  const seen = [await containerOf(files), await hasContainerNetwork(files)];
  await rm(root, { recursive: true });
  return seen;
}

test('a container on a network of its engine is told from one on that of its machine', async () => {
  const docker = { '.dockerenv': '', ...lo };
  assert.deepEqual(await look({ ...docker, ...cable }), ['docker', true]);
  assert.deepEqual(await look({ ...docker, ...cable, ...bridge }), ['docker', false]);
  assert.deepEqual(await look({ ...docker, ...macvlan }), ['docker', false]);
  assert.deepEqual(await look({ ...docker }), ['docker', false]);
  assert.deepEqual(await look({ ...lo, ...cable }), [undefined, false]);
});
