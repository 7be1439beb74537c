import {
  durationOption,
  group,
  type LeafOptions,
  leaf,
  type MusterCommand,
  type Run,
} from '../../../cli/command.ts';
import { limits } from '../../../lib/limits.ts';
import { alertRuleNames } from '../model/rules.ts';

/** `muster alerts`: what is wrong, who is told, and when. */
export function define(program: MusterCommand, run: Run): void {
  const alerts = group(program, 'alerts', 'what is wrong in the cluster, and who is told of it');
  defineReading(alerts, run);
  defineRules(alerts, run);
  defineSilences(alerts, run);
  defineChannels(alerts, run);
}

function defineReading(alerts: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(
    alerts,
    'list',
    'list alerts: what fires, what may soon, what did',
    [
      ['muster alerts', 'the same, shorter'],
      ['muster alerts list --firing', 'only what is wrong now'],
      ['muster alerts list -n 500 --format csv', 'the whole history, for a spreadsheet'],
    ],
    { isDefault: true },
  )
    .option('--firing', 'only what fires')
    .number('-n, --limit <n>', 'so many that are over (default: 20)', {
      min: 0,
      max: limits.alertsKeptMax,
    })
    .guestAction(run(async () => (await actions()).listAlerts));

  leaf(alerts, 'ack <alert>', 'say that somebody looks after an alert', [
    ['muster alerts ack 17', 'it is only told when it is over'],
    ['muster alerts ack 17 --note "new fan on Friday"', 'for the others'],
  ])
    .option('--note <note>', 'what to tell the others')
    .guestAction(run(async () => (await actions()).acknowledgeAlert));
}

function defineRules(alerts: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  const rules = group(alerts, 'rules', 'conditions that raise an alert');

  leaf(rules, 'list', 'list the rules: what is an alert, after how long', [
    ['muster alerts rules list', 'as they are in force'],
  ]).guestAction(run(async () => (await actions()).listRules));

  defineSetRule(rules, run, 'set');
  defineSetRule(alerts, run, 'rule', { isHidden: true });
}

function defineSetRule(parent: MusterCommand, run: Run, name: string, options?: LeafOptions): void {
  leaf(
    parent,
    `${name} <rule>`,
    'change a rule',
    [
      [
        'muster alerts rules set gpu_hot --threshold 80 --for 2m',
        'hotter than 80 °C for two minutes',
      ],
      ['muster alerts rules set tasks_failed --threshold 0', 'at every task that fails'],
      ['muster alerts rules set clock_drift --off', 'not at all'],
      ['muster alerts rules set gpu_hot --reset', 'as it was at first'],
    ],
    options,
  )
    .number('--threshold <n>', 'above it is bad', numbers)
    .duration('--for <duration>', 'bad for this long before it is an alert')
    .option('--on', 'look at it')
    .option('--off', 'do not')
    .option('--reset', 'as it was at first')
    .guestAction(run(async () => (await import('./actions.ts')).changeRule));
}

const numbers = { min: 0, max: 1e9, fractions: true };

function defineSilences(alerts: MusterCommand, run: Run): void {
  const silences = group(alerts, 'silences', 'suppress alert notifications for a period');
  leaf(silences, 'list', 'list what nobody is told of for now', [
    ['muster alerts silences list', 'with how long'],
  ]).guestAction(run(async () => (await import('./actions.ts')).listSilences));
  defineCreateSilence(silences, run, 'create');
  defineRemoveSilence(silences, run, 'remove');
  defineCreateSilence(alerts, run, 'silence', { isHidden: true });
  defineRemoveSilence(alerts, run, 'unsilence', { isHidden: true });
}

function defineCreateSilence(
  parent: MusterCommand,
  run: Run,
  name: string,
  options?: LeafOptions,
): void {
  leaf(
    parent,
    name,
    'tell nobody for a while',
    [
      ['muster alerts silences create --node nas --for 2h', 'while it is repaired'],
      ['muster alerts silences create --rule gpu_hot --for 1d --note "heat wave"', 'on all nodes'],
    ],
    options,
  )
    .addOption(durationOption('--for <duration>', 'for how long, e.g. 2h').makeOptionMandatory())
    .option('--node <node>', 'only of this node')
    .choice('--rule <rule>', 'only of this rule', alertRuleNames)
    .option('--note <note>', 'why')
    .guestAction(run(async () => (await import('./actions.ts')).silence));
}

function defineRemoveSilence(
  parent: MusterCommand,
  run: Run,
  name: string,
  options?: LeafOptions,
): void {
  leaf(
    parent,
    `${name} <silence>`,
    'end a silence',
    [['muster alerts silences remove 0a1b2c3d', 'by its id in the list']],
    options,
  ).guestAction(run(async () => (await import('./actions.ts')).endSilence));
}

function defineChannels(alerts: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(alerts, 'channels', 'list the ways by which people are told, and how they do', [
    ['muster alerts channels', 'they are set in muster.toml of the controller'],
  ]).guestAction(run(async () => (await actions()).listChannels));

  leaf(alerts, 'test', 'send a trial message through every channel', [
    ['muster alerts test', 'ends with 1 when one of them does not take it'],
  ]).guestAction(run(async () => (await actions()).testChannels));
}
