import { Option } from 'commander';
import { leaf, type MusterCommand, notPossible, type Run } from '../../cli/command.ts';
import { limits } from '../../lib/limits.ts';
import { noticeChannels, TaskSpec } from '../model/spec.ts';
import { missedRuns, overlaps } from '../schedules/model/schedule.ts';

/** What its fields may say. */
const { priority, isolation, placement, on_oom, on_disconnect } = TaskSpec.properties;
/** No driver implements `microvm`, so the CLI does not offer it. */
const isolationChoices = isolation.enum.filter((level) => level !== 'microvm');

/** `muster run`: everything after the flags is the command, as it is. */
export function define(program: MusterCommand, run: Run): void {
  const command = leaf(program, 'run [command...]', 'run a command on the cluster', [
    ['muster run -- uname -a', 'output streams here; the exit code is the command’s'],
    ['echo hello | muster run -- tr a-z A-Z', 'stdin is passed'],
    ['muster run --on laptop --cpus 2 --memory 1g -- make', 'on one node, with limits'],
    ['muster run --gpu-memory 8g -- python3 infer.py', 'on a GPU with 8 GiB free, shared'],
    ['muster run --input data.csv -- wc -l data.csv', 'with a file sent along'],
    ["muster run --output 'out/*' -- ./render.sh", 'with files fetched afterwards'],
    ['muster run --env A=1 --env HOME -- env', 'with variables: a value, or the one here'],
    ['muster run --mount /mnt/models -- ls /mnt/models', 'where a machine shares this folder'],
    ['muster run --cache pip --network -- pip install numpy', 'the next time it is there'],
    ['muster run --image python:3 -- python3 -V', 'in a container image, on any node'],
    ['muster run -it --image python:3 -- python3', 'on a terminal, to type at'],
    ['muster run --array 1-1000 -- ./sweep.sh', 'many, each with its own $MUSTER_INDEX'],
    ['muster run --each --tag gpu -- nvidia-smi -L', 'once on every machine that matches'],
    ['muster run --after train:ok -- ./evaluate', 'when another has completed'],
    [
      'muster run --detach --notify all -- ./train.sh',
      'and hear of its end: docs/guides/alerts.md',
    ],
    ['muster run --at 02:00 --detach -- ./backup.sh', 'in the night'],
    ["muster run --every '0 3 * * *' -- ./backup.sh", 'every night'],
    ['muster run --detach -- sleep 60', 'prints the task id and returns'],
    ['muster run -- sh -c "date; hostname"', 'a shell only where you ask for one'],
  ]).passThroughOptions();

  defineRun(command);
  command.guestAction(
    run(async () => (await import('./run.ts')).run),
    '--env-from',
    '--input',
    '--output',
    '--output-dir',
    '--stdin',
    '--tty',
    '--no-stdin',
  );

  const plan = leaf(
    program,
    'plan [command...]',
    'say where a task would go, and why not elsewhere',
    [
      ["muster plan --on 'vram>8g os:debian -rack:2' -- python3 train.py", 'before running it'],
      ['muster plan --cpus 8 --memory 64g', 'the command may be left out'],
      ['muster plan --gpus 2 --quiet', 'the name of the node alone; nothing: it would wait'],
    ],
  ).passThroughOptions();
  defineRun(plan);
  for (const option of plan.options) {
    if (!placeGroups.has(option.helpGroupHeading ?? '')) option.hideHelp();
  }
  plan.guestAction(run(async () => (await import('./actions.ts')).plan));
}

/** What decides where a task goes. */
const placeGroups = new Set(['Where:', 'With what:']);

function defineRun(command: MusterCommand): void {
  definePlace(command);
  defineResources(command);
  defineInputs(command);
  command
    .option('-i, --stdin', 'send stdin, also when it is a terminal')
    .option(
      '--no-stdin',
      'send no stdin (default: files and pipes are sent, unless with --detach)',
    );
  command.option('-t, --tty', 'run it on a terminal, and sit at that: -it as with Docker');
  command
    .optionsGroup('Many at once:')
    .addOption(arrayOption())
    .option('--each', 'one on every machine that is online and matches');
  defineMany(command);
  defineOutcome(command);
  defineTimes(command);
}

function defineTimes(command: MusterCommand): void {
  command
    .optionsGroup('When:')
    .option('--at <time>', "once, then: 02:00, or '2026-12-24 18:00'")
    .option(
      '--every <cron>',
      "again and again: '0 3 * * *' is at 3 every day; see muster schedules",
    )
    .option('--zone <zone>', 'by the clock of this place, e.g. Europe/Berlin (default: here)')
    .choice('--overlap <policy>', 'when the run before goes on (default: skip)', overlaps)
    .choice('--missed <policy>', 'when no controller ran then (default: run)', missedRuns);
}

/** Many by their number alone. */
export function arrayOption(): Option {
  const parse = (text: string) => {
    const [, first, last = first, step = '1'] =
      /^(\d{1,15})(?:-(\d{1,15}))?(?::(\d{1,9}))?$/.exec(text) ?? [];
    if (first !== undefined && Number(step) > 0) {
      return { first: Number(first), last: Number(last), step: Number(step) };
    }
    throw notPossible('--array', text, {
      suggestion: 'write --array 1-1000, or --array 0-100:10 for every tenth',
    });
  };
  return new Option('--array <first-last>', 'one for each number: 1-1000, 0-100:10').argParser(
    parse,
  );
}

/** How several tasks go together. */
export function defineMany(command: MusterCommand): void {
  command
    .optionsGroup('Many at once:')
    .number('-j, --max-running <n>', 'so many at once at most', {
      min: 1,
      max: limits.groupElementsMax,
    })
    .option('-k, --keep-order', 'print what they write in their order, not as they end')
    .option('--fail-fast', 'end all at the first failure');
}

/** What becomes of it, and what it is called. */
export function defineOutcome(command: MusterCommand): void {
  command
    .optionsGroup('Files and variables:')
    .repeated(
      '-o, --output <glob>',
      'fetch these files when it ends; mem:PATH: leave one in remote memory',
    )
    .addOption(
      new Option('--output-dir <folder>', 'where fetched files go (default: here)').conflicts(
        'detach',
      ),
    )
    .optionsGroup('When things go wrong:')
    .duration('--timeout <duration>', 'end an attempt after this long, e.g. 60s')
    .duration('--grace <duration>', 'time to save its work when it is ended (default: 10s)')
    .number('--retries <n>', 'tries again after a failure', { min: 0, max: limits.retriesMax })
    .duration('--retry-delay <duration>', 'first pause; doubles (default: 1s)')
    .choice('--on-oom <policy>', 'when a part of it is killed for memory', on_oom.enum)
    .choice('--on-disconnect <policy>', 'when its node is cut off', on_disconnect.enum)
    .duration('--replace-after <duration>', 'start it elsewhere this soon')
    .option('--idempotency-key <key>', 'submitted again with the same key, it is the same task')
    .optionsGroup('The task:')
    .option('--name <name>', 'a label for people')
    .repeated('--after <task[:ok|any|failed]>', 'when this task or group has ended so')
    .choices(
      '--notify <channel>',
      'tell people when it is done: by a channel of alerts, or in the browser',
      [...noticeChannels],
    )
    .choice('--priority <level>', 'who goes first', priority.enum)
    .option('-d, --detach', 'print the id and return');
}

/** Where it may run. */
export function definePlace(command: MusterCommand): void {
  command
    .optionsGroup('Where:')
    .option('--on, --node <where>', "a node, or what is true of it: 'vram>8g os:debian -rack:2'")
    .repeated('--tag <tag>', 'only where the node has exactly this tag')
    .option('--platform <name>', 'only on linux, darwin, android …')
    .option('--arch <name>', 'only on x64, arm64 …')
    .choice('--placement <how>', 'on full machines, or away from its group', placement.enum)
    .option('--queue-if-unsatisfiable', 'wait for a node that can, also when there is none yet');
}

/** What it gets from here. */
export function defineInputs(command: MusterCommand): void {
  command
    .optionsGroup('Files and variables:')
    .repeated('-e, --env <name=value>', 'set a variable; NAME alone passes it on')
    // Not `--env-file`: Node takes that one for itself, wherever it stands on the command line.
    .repeated('--env-from <file>', 'set the variables in a file of NAME=VALUE lines')
    .repeated(
      '--secret <name[=place]>',
      'a secret, as the variable of its name, or as another one or a file: =/run/secrets/NAME',
    )
    .repeated('--link <name:port>', 'a service that it reaches by name, e.g. db:5432')
    .repeated('--volume <name:path>', 'a folder that outlives it, e.g. data:/data')
    .repeated('--mount <folder[:path]>', 'a folder that owners share, to read: muster shares')
    .repeated('--cache <name>', 'a folder ~/.cache/NAME that your later tasks find again: pip')
    .option('--workdir <path>', 'where it begins (default: its work folder)')
    .repeated(
      '--input <local[:path]>',
      'send a file or folder along; mem:HANDLE:PATH: a region of remote memory',
    );
}

/** What it gets of its node, and how it is kept there. */
export function defineResources(command: MusterCommand): void {
  command
    .optionsGroup('With what:')
    .option('--image <image>', 'in this container image; a file: ./site.tar')
    .option('--entrypoint <program>', 'before the command, instead of what the image has for that')
    .number('--cpus <n>', 'CPUs reserved, and its limit', { min: 0.01, max: 4096, fractions: true })
    .size('--memory <size>', 'memory reserved, and its limit, e.g. 1g')
    .size('--disk <size>', 'disk space that must be free, and its limit, e.g. 10g')
    .number('--gpus <n>', 'GPUs for it alone', { min: 0, max: 64 })
    .size('--gpu-memory <size>', 'GPU memory reserved; the GPU is shared with others')
    .number('--gpu-capability <n>', 'least CUDA compute capability, e.g. 8.6', {
      min: 1,
      max: 99,
      fractions: true,
    })
    .number('--pids <n>', 'processes and threads at once', { min: 1, max: 4_194_304 })
    .choice('--isolation <level>', 'how far it is kept from the node', isolationChoices)
    .option('--network', 'a sandboxed task may use the network')
    .repeated(
      '-p, --port <port>',
      'it listens: a name, where it takes $PORT, or the number that it has',
    );
}
