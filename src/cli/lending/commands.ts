/** Command definitions for lending rules. */

import { closeActions, lendable, ruleRanges } from '../../domain/nodes/lending-rules.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { formatSize, parseSize } from '../../lib/size.ts';
import {
  group,
  invalidFlagValue,
  leaf,
  type MusterCommand,
  parseDurationWithin,
  parseNumber,
  type Run,
} from '../command.ts';

const onOff = ['on', 'off'];
const nodeFlag = ['--on, --node <node>', 'apply to another managed node'] as const;

/** Defines `lend`. */
export function define(program: MusterCommand, run: Run): void {
  const lend = group(program, 'lend', 'control when and how much of this machine tasks may use');
  const actions = () => import('./actions.ts');

  leaf(
    lend,
    'show',
    'show the lending state and rules',
    [
      ['muster lend', 'current state, rules and next change'],
      ['muster lend show --node nas', 'for another node'],
    ],
    { isDefault: true },
  )
    .option('--on, --node <node>', 'show another node')
    .action(run(async () => (await actions()).showLending));

  leaf(lend, 'off', 'stop accepting new tasks on this machine', [
    ['muster lend off', 'undo with: muster lend on'],
    ['muster lend off --for 2h', 'resume automatically after two hours'],
  ])
    .duration('--for <duration>', 'resume lending after this time', {
      minMs: 60_000,
      maxMs: taskLimits.timeoutMsMax,
    })
    .option(...nodeFlag)
    .action(run(async () => (await actions()).lendOff));

  leaf(lend, 'on', 'resume lending, subject to the lending rules', [
    ['muster lend on', 'undo muster lend off'],
  ])
    .option(...nodeFlag)
    .action(run(async () => (await actions()).lendOn));

  defineRules(lend, run);
}

function defineRules(lend: MusterCommand, run: Run): void {
  leaf(lend, 'set', 'change the lending rules; omitted rules are unchanged', [
    ["muster lend set --hours '19:00-07:00'", 'only at night'],
    ["muster lend set --hours 'mon-fri 19:00-07:00, sat-sun'", 'weeknights and weekends'],
    [
      'muster lend set --idle 10m --when-closed return',
      'only while idle; otherwise reschedule tasks',
    ],
    ['muster lend set --mains on --battery 50', 'for a laptop'],
    ['muster lend set --cpus 2 --memory 4g', 'lend only part of the machine'],
    ['muster lend set --hours always --idle off --cpus all', 'remove these rules'],
  ])
    .option('--hours <times>', 'lend during these hours (local time), or "always"')
    .valueOrWord('--idle <duration>', 'lend after this much user inactivity, or "off"', {
      word: 'off',
      parse: (text) => parseDurationWithin(text, ruleRanges.idle),
    })
    .valueOrWord(
      '--sleep-after <duration>',
      'suspend after this long without work or user activity, or "off"',
      { word: 'off', parse: (text) => parseDurationWithin(text, ruleRanges.sleepAfter) },
    )
    .choice('--mains <on|off>', 'lend only on mains power', onOff)
    .valueOrWord('--battery <percent>', 'minimum battery charge, or "off"', {
      word: 'off',
      parse: (text) => parseNumber(text, ruleRanges.battery),
    })
    .valueOrWord('--temperature <degrees>', 'maximum CPU temperature in °C, or "off"', {
      word: 'off',
      parse: (text) => parseNumber(text, ruleRanges.temperature),
    })
    .valueOrWord('--cpus <n>', 'number of CPUs to lend, or "all"', {
      word: 'all',
      parse: (text) =>
        parseNumber(text, { min: lendable.cpusMin, max: lendable.cpusMax, fractions: true }),
    })
    .valueOrWord('--memory <size>', 'amount of memory to lend, or "all"', {
      word: 'all',
      parse: parseLentMemory,
    })
    .choice(
      '--when-closed <policy>',
      'what running tasks do when lending stops: finish, pause, or return to the queue',
      closeActions,
    )
    .option(
      '--lent',
      'end the admins’ control of this machine; only a new invitation reverses this',
    )
    .option(...nodeFlag)
    .action(run(async () => (await import('./actions.ts')).setLending));
}

function parseLentMemory(text: string): number {
  const bytes = parseSize(text);
  if (bytes >= lendable.memoryBytesMin) return bytes;
  const details = `expected at least ${formatSize(lendable.memoryBytesMin)}`;
  throw invalidFlagValue(null, text, { details });
}
