import {
  group,
  type LeafOptions,
  leaf,
  type MusterCommand,
  type Run,
} from '../../../cli/command.ts';
import { parseDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { parseSize } from '../../../lib/size.ts';
import { closingWays } from '../model/rules.ts';

const onOff = ['on', 'off'];
const nodeFlag = ['--node <node>', 'another machine, whose owner lets admins do this'] as const;

/** `muster lend`: when and how much of this machine tasks may have. */
export function define(program: MusterCommand, run: Run): void {
  const lend = group(program, 'lend', 'when, and how much of this machine, tasks may have');
  const actions = () => import('./actions.ts');

  leaf(
    lend,
    'show',
    'show how this machine is lent',
    [
      ['muster lend', 'now, by which rules, and when that changes'],
      ['muster lend show --node nas', 'another one'],
    ],
    { isDefault: true },
  )
    .option('--node <node>', 'another machine')
    .action(run(async () => (await actions()).showLending));

  leaf(lend, 'off', 'take no new tasks from now on', [
    ['muster lend off', 'until: muster lend on'],
    ['muster lend off --for 2h', 'and then as before'],
  ])
    .duration('--for <duration>', 'lend it again after so long', {
      minMs: 60_000,
      maxMs: limits.timeoutMsMax,
    })
    .option(...nodeFlag)
    .action(run(async () => (await actions()).lendOff));

  leaf(lend, 'on', 'lend this machine again, when its other rules allow it', [
    ['muster lend on', 'ends: muster lend off'],
  ])
    .option(...nodeFlag)
    .action(run(async () => (await actions()).lendOn));

  defineRules(lend, run);

  defineShares(program, run);
}

/** `muster shares`, and its hidden shortcuts `share` and `unshare`. */
function defineShares(program: MusterCommand, run: Run): void {
  const shares = group(program, 'shares', 'directories on this machine that tasks may mount');
  const actions = () => import('./actions.ts');
  const defineCreate = (parent: MusterCommand, usage: string, options?: LeafOptions) =>
    leaf(
      parent,
      usage,
      'give tasks read-only access to a directory on this machine',
      [['muster shares create /mnt/models', 'then: muster run --mount /mnt/models -- COMMAND']],
      options,
    )
      .option('--read-only', 'no effect: shared directories are always read-only')
      .action(run(async () => (await actions()).share));
  const defineRemove = (parent: MusterCommand, usage: string, options?: LeafOptions) =>
    leaf(
      parent,
      usage,
      'stop sharing a directory with new tasks',
      [['muster shares remove /mnt/models', 'running tasks keep their access']],
      options,
    ).action(run(async () => (await actions()).unshare));

  defineCreate(shares, 'create <directory>');
  leaf(shares, 'list', 'list the shared directories', [
    ['muster shares list', 'one path per line'],
  ]).action(run(async () => (await actions()).share));
  defineRemove(shares, 'remove <directory>');
  defineCreate(program, 'share [directory]', { isHidden: true });
  defineRemove(program, 'unshare <directory>', { isHidden: true });
}

function defineRules(lend: MusterCommand, run: Run): void {
  leaf(lend, 'set', 'change the rules; what is not named stays', [
    ["muster lend set --hours '19:00-07:00'", 'at night only'],
    ["muster lend set --hours 'mon-fri 19:00-07:00, sat-sun'", 'and at weekends'],
    ['muster lend set --idle 10m --when-closed return', 'when nobody uses it; tasks go elsewhere'],
    ['muster lend set --mains on --battery 50', 'a laptop'],
    ['muster lend set --cpus 2 --memory 4g', 'only a part of it'],
    ['muster lend set --hours always --idle off --cpus all', 'without these rules'],
  ])
    .option('--hours <times>', 'when, in the time of this machine; or always')
    .valueOrWord('--idle <duration>', 'when nobody has used it for so long; or off', {
      word: 'off',
      parse: parseDuration,
    })
    .choice('--mains <on|off>', 'not while it runs on its battery', onOff)
    .valueOrWord('--battery <percent>', 'with at least so much charge; or off', {
      word: 'off',
      parse: numeric,
    })
    .valueOrWord('--temperature <degrees>', 'while its processor has at most so many °C; or off', {
      word: 'off',
      parse: numeric,
    })
    .valueOrWord('--cpus <n>', 'so many CPUs; or all', { word: 'all', parse: numeric })
    .valueOrWord('--memory <size>', 'so much memory; or all', { word: 'all', parse: parseSize })
    .choice('--when-closed <way>', 'of tasks that run: finish, or return', closingWays)
    .choice('--admins <on|off>', 'may admins of the cluster do this, too?', onOff)
    .option(...nodeFlag)
    .action(run(async () => (await import('./actions.ts')).setLending));
}

/** The door says which numbers make sense. */
function numeric(text: string): number {
  if (/^\d{1,9}(\.\d{1,3})?$/.test(text)) return Number(text);
  throw new MusterError('INVALID_ARGUMENT', `'${text.slice(0, 64)}' is no number`);
}
