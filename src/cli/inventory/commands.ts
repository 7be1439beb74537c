/** Command definitions for live resource monitoring. */
import { Option } from 'commander';
import { leaf, type MusterCommand, type Run } from '../command.ts';
import { topIntervals, topSorts } from './top-view.ts';

/** Defines `top` and `gpus`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(program, 'top', 'show a live view of nodes, GPUs and tasks', [
    ['muster top', 'q quits, / filters, s sorts, 1 2 3 select a section'],
    ['muster top --sort use --filter rig', 'one node, busiest first'],
    ['muster top --once', 'print one snapshot (automatic without a terminal)'],
  ])
    .duration('--interval <duration>', 'refresh interval (default: 2s)', topIntervals)
    .choice('--sort <sort>', 'sort order (default: name)', topSorts)
    .option('--filter <text>', 'show only rows that contain this text')
    .option('--once', 'print one snapshot and exit')
    .remoteAction(run(async () => (await import('./top.ts')).showTop));

  leaf(program, 'gpus', 'list the cluster’s GPUs and their usage', [
    ['muster gpus', 'all GPUs'],
    ['muster gpus --node rig', 'the GPUs of one node'],
    ['muster gpus --format json', 'includes processes'],
  ])
    .option('--on, --node <node>', 'show only this node’s GPUs')
    .remoteAction(run(async () => (await actions()).listGpus));
}

/** Defines `muster nodes metrics`. */
export function defineMetrics(parent: MusterCommand, run: Run): void {
  leaf(parent, 'metrics <node>', 'show a node’s metrics, by default for the last 15 minutes', [
    ['muster nodes metrics nas', 'current, minimum, mean and maximum'],
    ['muster nodes metrics nas --follow', 'one line per second until Ctrl-C'],
    ['muster nodes metrics nas --range 7d --format json', 'a week of hourly means and maxima'],
  ])
    .option('-f, --follow', 'print new samples every second')
    .addOption(
      new Option('--range <range>', 'summarise a longer period')
        .choices(['1h', '6h', '24h', '7d'])
        .conflicts('follow'),
    )
    .remoteAction(run(async () => (await import('./actions.ts')).showMetrics));
}
