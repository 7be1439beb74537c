/** Command definitions for remote memory. */

import { replicasMax } from '../../apps/memory/model/frames.ts';
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `mem`. */
export function define(program: MusterCommand, run: Run): void {
  const mem = group(program, 'mem', 'allocate and access remote memory');
  const range = { min: 1, max: replicasMax };
  const actions = () => import('./actions.ts');

  leaf(
    mem,
    'alloc <size>',
    'allocate a region on the node with the most free memory, and print its handle',
    [
      ['muster mem alloc 64m', 'keep it until it is freed'],
      ['muster mem alloc 64m --lease 1h', 'free it after an hour'],
      ['muster mem alloc 4g --on nas --label weights', 'on a specific node, with a label'],
      ["muster mem alloc 4g --on 'cpus>=4 rack:2'", 'on a node that matches a selector'],
      ['muster mem alloc 1g --persist', 'survive a reboot of the node'],
      ['muster mem alloc 64m --replicas 2', 'survive the loss of one node'],
      ['muster mem alloc 4g --gpu', 'on the NVIDIA GPU with the most free memory'],
    ],
  )
    .alias('create')
    .duration('--lease <duration>', 'free the region after this time (default: never)')
    .option('--label <text>', 'label shown by `muster mem list`')
    .option('--on, --node <selector>', "node name or selector, e.g. 'cpus>=4 rack:2'")
    .number('--replicas <count>', 'number of nodes that hold a copy (default: 1)', range)
    .option('--allow-untrusted', 'also use untrusted nodes, unless the region is replicated')
    .option('--gpu', 'allocate in NVIDIA GPU memory (experimental)')
    .option('--persist', 'keep an encrypted copy on disk, so that the region survives a reboot')
    .action(run(async () => (await actions()).allocate));

  leaf(mem, 'write <handle>', 'write stdin to a region', [
    ['muster mem write HANDLE < model.bin', 'from the start'],
    ['muster mem write HANDLE --offset 1m < part', 'from an offset'],
  ])
    .size('--offset <size>', 'start offset (default: 0)')
    .action(run(async () => (await actions()).write));

  leaf(mem, 'read <handle>', 'write a region’s contents to stdout', [
    ['muster mem read HANDLE > model.bin', 'the whole region'],
    ['muster mem read HANDLE --offset 1m --length 4k | xxd', 'a range'],
  ])
    .size('--offset <size>', 'start offset (default: 0)')
    .size('--length <size>', 'number of bytes to read (default: to the end)')
    .action(run(async () => (await actions()).read));

  leaf(mem, 'list', 'list regions with their owners and nodes', [
    ['muster mem list', 'handles are visible only to owners and admins'],
  ]).remoteAction(run(async () => (await actions()).list));

  leaf(mem, 'nodes', 'list the nodes that lend memory, with their free memory', [
    ['muster mem nodes', 'only online nodes are listed'],
  ]).remoteAction(run(async () => (await actions()).listNodes));

  leaf(mem, 'stat <handle>', 'show a region’s size and lease', [
    ['muster mem stat HANDLE', 'includes your permissions'],
  ])
    .alias('show')
    .action(run(async () => (await actions()).stat));

  leaf(mem, 'grant <handle> <grantee>', 'give another user or API key access to a region', [
    ['muster mem grant HANDLE key:ci', 'read access for an API key'],
    ['muster mem grant HANDLE user:anna --write', 'read and write access'],
    ['muster mem grant HANDLE user:anna --revoke', 'revoke access'],
  ])
    .option('--write', 'also grant write access')
    .option('--revoke', 'revoke all access')
    .action(run(async () => (await actions()).grant));

  leaf(mem, 'free <handle>', 'free a region and wipe its contents', [
    ['muster mem free HANDLE', 'takes effect immediately'],
  ])
    .alias('remove')
    .action(run(async () => (await actions()).free));
}
