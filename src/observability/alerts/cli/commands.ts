import { durationOption, group, leaf, type MusterCommand, type Run } from '../../../cli/command.ts';
import { limits } from '../../../lib/limits.ts';
import { alertRuleNames } from '../model/rules.ts';

/** `muster alerts`: what is wrong, who is told, and when. */
export function define(program: MusterCommand, run: Run): void {
  const alerts = group(program, 'alerts', 'what is wrong in the cluster, and who is told of it');
  defineReading(alerts, run);
  defineRules(alerts, run);
  defineTelling(alerts, run);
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

  leaf(alerts, 'rules', 'list the rules: what is an alert, after how long', [
    ['muster alerts rules', 'as they are in force'],
  ]).guestAction(run(async () => (await actions()).listRules));

  leaf(alerts, 'rule <rule>', 'change a rule', [
    ['muster alerts rule gpu_hot --threshold 80 --for 2m', 'hotter than 80 °C for two minutes'],
    ['muster alerts rule tasks_failed --threshold 0', 'at every task that fails'],
    ['muster alerts rule clock_drift --off', 'not at all'],
    ['muster alerts rule gpu_hot --reset', 'as it was at first'],
  ])
    .number('--threshold <n>', 'above it is bad', numbers)
    .duration('--for <duration>', 'bad for this long before it is an alert')
    .option('--on', 'look at it')
    .option('--off', 'do not')
    .option('--reset', 'as it was at first')
    .guestAction(run(async () => (await actions()).changeRule));
}

const numbers = { min: 0, max: 1e9, fractions: true };

function defineTelling(alerts: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(alerts, 'silence', 'tell nobody for a while', [
    ['muster alerts silence --node nas --for 2h', 'while it is repaired'],
    ['muster alerts silence --rule gpu_hot --for 1d --note "heat wave"', 'on all nodes'],
  ])
    .addOption(durationOption('--for <duration>', 'for how long, e.g. 2h').makeOptionMandatory())
    .option('--node <node>', 'only of this node')
    .choice('--rule <rule>', 'only of this rule', alertRuleNames)
    .option('--note <note>', 'why')
    .guestAction(run(async () => (await actions()).silence));

  leaf(alerts, 'silences', 'list what nobody is told of for now', [
    ['muster alerts silences', 'with how long'],
  ]).guestAction(run(async () => (await actions()).listSilences));

  leaf(alerts, 'unsilence <silence>', 'end a silence', [
    ['muster alerts unsilence 0a1b2c3d', 'by its id in the list'],
  ]).guestAction(run(async () => (await actions()).endSilence));

  leaf(alerts, 'channels', 'list the ways by which people are told, and how they do', [
    ['muster alerts channels', 'they are set in muster.toml of the controller'],
  ]).guestAction(run(async () => (await actions()).listChannels));

  leaf(alerts, 'test', 'send a trial message through every channel', [
    ['muster alerts test', 'ends with 1 when one of them does not take it'],
  ]).guestAction(run(async () => (await actions()).testChannels));
}
