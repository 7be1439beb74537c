import { type LeafOptions, leaf, type MusterCommand, type Run } from '../../../cli/command.ts';
import { topIntervals, topSorts } from './top-view.ts';

/** The machines of the cluster, live: `top`, `gpus`, `metrics`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(program, 'top', 'watch nodes, GPUs and tasks in the terminal', [
    ['muster top', 'live, until q; / filters, s sorts, 1 2 3 choose'],
    ['muster top --sort use --filter rig', 'the busiest first, of one machine'],
    ['muster top --once', 'one picture; so does any output that is no terminal'],
  ])
    .duration('--interval <duration>', 'time between two looks (default: 2s)', topIntervals)
    .choice('--sort <sort>', 'what comes first (default: name)', topSorts)
    .option('--filter <text>', 'only what has this text in it')
    .option('--once', 'one picture, then end')
    .guestAction(run(async () => (await import('./top.ts')).showTop));

  leaf(program, 'gpus', 'list the GPUs of all machines, and who uses them', [
    ['muster gpus', 'all of them, live'],
    ['muster gpus --node rig', 'those of one node'],
    ['muster gpus --format json', 'with their processes, for programs'],
  ])
    .option('--node <node>', 'only those of this node')
    .guestAction(run(async () => (await actions()).listGpus));

  defineMetrics(program, run, { isHidden: true });
}

/** `muster nodes metrics`, which is also a hidden top-level command. */
export function defineMetrics(parent: MusterCommand, run: Run, options?: LeafOptions): void {
  leaf(
    parent,
    'metrics <node>',
    'show how a node is doing, and was in the last 15 minutes',
    [
      ['muster nodes metrics nas', 'now, with least, mean and most of 15 minutes'],
      ['muster nodes metrics nas --follow', 'a line for every second, until Ctrl+C'],
      ['muster nodes metrics nas --format json', 'every point, and the last day thinned'],
    ],
    options,
  )
    .option('-f, --follow', 'keep going')
    .guestAction(run(async () => (await import('./actions.ts')).showMetrics));
}
