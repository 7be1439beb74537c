import { group, leaf, type MusterCommand, type Run } from '../../cli/command.ts';
import { replicasMax } from '../model/frames.ts';

/** `muster mem`: memory of any machine, for programs. */
export function define(program: MusterCommand, run: Run): void {
  const mem = group(program, 'mem', 'memory of any machine, for programs');
  const range = { min: 1, max: replicasMax };
  const actions = () => import('./actions.ts');

  leaf(mem, 'alloc <size>', 'allocate memory where there is most, and print its handle', [
    ['muster mem alloc 64m', 'until it is freed'],
    ['muster mem alloc 64m --lease 1h', 'for an hour'],
    ['muster mem alloc 4g --node nas --label weights', 'on a certain machine, with a name'],
    ['muster mem alloc 1g --persist', 'also after a reboot of its machine'],
    ['muster mem alloc 64m --replicas 2', 'on two machines: it outlives each of them'],
    ['muster mem alloc 4g --gpu', 'of the NVIDIA card with most free'],
  ])
    .alias('create')
    .duration('--lease <duration>', 'free it after so long (default: never)')
    .option('--label <text>', 'what `muster mem list` calls it')
    .option('--node <node>', 'on this machine')
    .number('--replicas <count>', 'on so many machines (default: 1)', range)
    .option('--gpu', 'in the memory of an NVIDIA card')
    .option('--persist', 'keep it on the disk, too, encrypted: it survives a reboot')
    .action(run(async () => (await actions()).allocate));

  leaf(mem, 'write <handle>', 'write standard input into it', [
    ['muster mem write HANDLE < model.bin', 'from its beginning on'],
    ['muster mem write HANDLE --offset 1m < part', 'from there on'],
  ])
    .size('--offset <size>', 'where to begin (default: 0)')
    .action(run(async () => (await actions()).write));

  leaf(mem, 'read <handle>', 'print what is in it', [
    ['muster mem read HANDLE > model.bin', 'all of it'],
    ['muster mem read HANDLE --offset 1m --length 4k | xxd', 'a part'],
  ])
    .size('--offset <size>', 'where to begin (default: 0)')
    .size('--length <size>', 'how much (default: up to its end)')
    .action(run(async () => (await actions()).read));

  leaf(mem, 'list', 'list who has how much memory, and where', [
    ['muster mem list', 'handles are shown to their owners and to operators'],
  ]).guestAction(run(async () => (await actions()).list));

  leaf(mem, 'stat <handle>', 'show its size, and when it is freed', [
    ['muster mem stat HANDLE', 'also whether you may write'],
  ])
    .alias('show')
    .action(run(async () => (await actions()).stat));

  leaf(mem, 'grant <handle> <grantee>', 'let somebody else read it', [
    ['muster mem grant HANDLE key:ci', 'who shows this API key'],
    ['muster mem grant HANDLE user:anna --write', 'and write'],
    ['muster mem grant HANDLE user:anna --revoke', 'no more'],
  ])
    .option('--write', 'write, too')
    .option('--revoke', 'neither read nor write any more')
    .action(run(async () => (await actions()).grant));

  leaf(mem, 'free <handle>', 'free it, and wipe what was in it', [
    ['muster mem free HANDLE', 'at once'],
  ])
    .alias('remove')
    .action(run(async () => (await actions()).free));
}
