import type { InputOf } from '../../../api.ts';
import { type Cli, commandName, listing, showing } from '../../../cli/cli.ts';
import type { Tone } from '../../../cli/output.ts';
import { isAttended, readGiven, readStdin } from '../../../cli/prompt.ts';
import { columnsOf, type Fields, timeAndAge, viewOf } from '../../../cli/render/column.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { patiently } from '../../../client/reconnecting.ts';
import { commandText, shellWords } from '../../../lib/command-text.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import { collectInputs, type Input, uploadInputs } from '../../cli/inputs.ts';
import { tell } from '../../cli/notices.ts';
import { fetchHint, prepareDirectory } from '../../cli/outputs.ts';
import { prepareSpec } from '../../cli/run.ts';
import type { RunOptions } from '../../cli/spec.ts';
import type { TaskEnd } from '../../cli/views.ts';
import type { FileRef } from '../../model/spec.ts';
import type { GroupView } from '../api.ts';
import { filledIn, hasPlaceholder, shellCommand } from '../model/template.ts';
import { followGroup, readGroup } from './follow-array.ts';

type Arguments = readonly string[];
type Wanted = InputOf<'POST /groups'>;

const listMark = ':::';
/** Groups above a list of tasks. */
const newestMax = 10;

/** `muster run --array` and `--each`. */
export async function runMany(cli: Cli, command: Arguments, options: RunOptions): Promise<number> {
  const { array, each = false } = options;
  if (array !== undefined && each)
    throw invalid('--array and --each: only one of them is possible');
  if (options.every !== undefined) {
    throw invalid(
      '--every: a schedule starts one task',
      'have that one start the others: muster run --array …',
    );
  }
  if (options.stdin) {
    throw invalid(
      '--stdin: many tasks cannot read one standard input',
      'send a file: --input FILE',
    );
  }
  const spec = await prepareSpec(cli, command, options, false);
  return await submit(
    cli,
    { spec, ...(array && { array }), ...(each && { each_node: true }) },
    options,
  );
}

interface MapOptions extends RunOptions {
  readonly argFile?: string;
  readonly null?: boolean;
  readonly quote?: boolean;
}

/** `muster map`: a task for each line of stdin, or for each word behind `:::`. */
export async function map(cli: Cli, words: Arguments, options: MapOptions): Promise<number> {
  if (options.array !== undefined) return await mapNumbers(cli, words, options);
  const mark = words.indexOf(listMark);
  const command = mark < 0 ? words : words.slice(0, mark);
  const texts = mark < 0 ? await readList(cli, options) : words.slice(mark + 1);
  if (texts.includes(listMark))
    throw invalid(`there is more than one list: write ${listMark} once`);
  if (texts.length === 0) {
    await cli.note('muster: the list is empty: nothing to do');
    return 0;
  }
  const { input = [], output } = options;
  const common = input.filter((flag) => !hasPlaceholder(flag));
  const spec = await prepareSpec(
    cli,
    commandOf(command, options),
    { ...options, input: common },
    false,
  );
  const own = input.filter(hasPlaceholder);
  const files = own.length === 0 ? [] : await sendInputs(cli, own, texts);
  const items = texts.map((text, at) => ({ text, ...(files[at] && { inputs: files[at] }) }));
  // As they are written: what is in braces is no path yet.
  const outputs = output && { outputs: [...output] };
  return await submit(cli, { spec: { ...spec, ...outputs }, items }, options);
}

async function mapNumbers(cli: Cli, words: Arguments, options: MapOptions): Promise<number> {
  if (words.includes(listMark) || options.argFile !== undefined) {
    throw invalid('--array and a list: only one of them is possible');
  }
  if (words.length === 0 || words.some(hasPlaceholder)) {
    throw invalid(
      '--array has numbers, and no items to put into the command',
      "the number is in $MUSTER_INDEX: muster map --array 1-9 'echo $MUSTER_INDEX'",
    );
  }
  const command = options.quote ? words : ['sh', '-c', words.join(' ')];
  return await runMany(cli, command, options);
}

/** As GNU parallel does: the words are a line for the shell, and without one each item is. */
function commandOf(words: Arguments, { quote = false }: MapOptions): string[] {
  if (words.length === 0) return ['sh', '-c', '{}'];
  const whole = words.some(hasPlaceholder) ? words : [...words, '{}'];
  return quote ? [...whole] : shellCommand(whole.join(' '));
}

async function readList(cli: Cli, { argFile, null: isNull }: MapOptions): Promise<Arguments> {
  if (cli.guest !== null) throw invalid(`name the items: muster map COMMAND ${listMark} a b c`);
  if (argFile === undefined && isAttended(cli)) {
    await cli.note(
      `type or paste the items, one a line, then Ctrl-D; or name them behind ${listMark}`,
    );
  }
  const bytes = await (argFile === undefined ? readStdin() : readGiven(argFile));
  const end = isNull ? '\0' : '\n';
  const text = utf8(bytes);
  return text === '' ? [] : (text.endsWith(end) ? text.slice(0, -1) : text).split(end);
}

function utf8(bytes: Uint8Array): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw invalid('the list is no UTF-8', 'convert it: iconv -f LATIN1 -t UTF-8 FILE');
  }
}

/** Sends the files of each item; without a place of its own, each has that of its name here. */
async function sendInputs(
  cli: Cli,
  templates: Arguments,
  texts: Arguments,
): Promise<readonly FileRef[][]> {
  const all: Input[] = [];
  const files: FileRef[][] = [];
  for (const [at, text] of texts.entries()) {
    const flags = templates.map((template) => {
      const flag = filledIn(template, text, at + 1);
      return template.includes(':') ? flag : `${flag}:${flag}`;
    });
    const inputs = await collectInputs(cli, flags);
    all.push(...inputs);
    files.push(inputs.map(({ file }) => file));
  }
  await uploadInputs(cli, await cli.client(), all);
  return files;
}

async function submit(
  cli: Cli,
  wanted: Pick<Wanted, 'spec' | 'array' | 'items' | 'each_node'>,
  options: RunOptions,
): Promise<number> {
  const { output = [], outputDir: directory = '.', keepOrder = false, detach } = options;
  const hasFiles = output.length > 0;
  if (hasFiles && !detach) await prepareDirectory(directory);
  const client = await cli.client();
  const group = await client.submitGroup({
    ...wanted,
    ...(options.maxRunning !== undefined && { max_running: options.maxRunning }),
    ...(options.failFast && { fail_fast: true }),
    ...(options.idempotencyKey !== undefined && { idempotency_key: options.idempotencyKey }),
  });
  if (detach) {
    if (cli.format === 'table') await cli.out.write(`${group.id}\n`);
    else await cli.showOne(groupView, group);
    if (hasFiles) tell(cli, `muster: its files: ${fetchHint(group.id)} --follow`);
    return 0;
  }
  const files = hasFiles ? { files: { patterns: [], directory } } : {};
  const followed = followGroup(cli, client, group, { keepOrder, ...files });
  // Whoever reads this may press Ctrl-C, which is heeded from now on.
  tell(cli, `muster: ${group.id} has ${group.count} tasks`);
  return await followed;
}

/** Those like this stand above a list of tasks. False: there are none. */
export async function showNewestGroups(
  cli: Cli,
  client: MusterClient,
  wanted: { readonly state?: Arguments; readonly owner?: string; readonly name?: string },
): Promise<boolean> {
  const { state, owner, name } = wanted;
  const { items } = await client.first('GET /groups', {}, newestMax);
  const like = items.filter(
    (group) =>
      (state === undefined || state.includes(group.state)) &&
      (owner === undefined || owner === group.owner) &&
      (name === undefined || name === group.name),
  );
  if (like.length === 0) return false;
  await cli.showList(groupListView, like, '');
  await cli.out.write('\n');
  return true;
}

/** What the elements of a group wrote: what there is, or all of it as it comes. */
export async function groupLogs(cli: Cli, id: string, follow = false): Promise<void> {
  const client = await cli.client();
  const { ended_at: endedAt } = await client.request('GET /groups/:id', { id });
  await readGroup(cli, client, id, { keepOrder: endedAt !== null, isOnce: !follow });
}

export async function fetchGroup(
  cli: Cli,
  id: string,
  patterns: Arguments,
  { directory, follow }: { readonly directory: string; readonly follow: boolean },
): Promise<void> {
  let fetched = 0;
  const onFiles = (count: number) => {
    fetched += count;
  };
  const files = { patterns, directory, onFiles };
  const read = { files, isSilent: true, isOnce: !follow };
  const group = await readGroup(cli, await cli.client(), id, read);
  if (fetched > 0) return;
  throw new MusterError('NOT_FOUND', `no task of ${id} has such output files`, {
    details: `${group.done} of ${group.count} have completed; only files named with --output are kept`,
    suggestion:
      group.ended_at === null
        ? `wait for them: ${fetchHint(id)} --follow`
        : `see what they wrote: ${commandName()} tasks logs ${id}`,
  });
}

/** Rejects with TIMEOUT. @param deadline on the clock of `performance` */
export async function waitForGroup(
  client: MusterClient,
  id: string,
  deadline: number,
): Promise<TaskEnd> {
  // A node that has answered once may restart meanwhile.
  await client.request('GET /groups/:id/wait', { id, timeout_ms: 0 });
  for (;;) {
    const leftMs = Math.max(0, deadline - performance.now());
    const asked = { id, timeout_ms: Math.min(20_000, Math.ceil(leftMs)) };
    const wait = () => client.request('GET /groups/:id/wait', asked);
    const group = await patiently(wait, id, leftMs);
    if (group.ended_at !== null) return endOfGroup(group);
    if (performance.now() < deadline) continue;
    throw new MusterError('TIMEOUT', 'a group of tasks has not ended in time', {
      details: `${group.done} of ${group.count} tasks of ${group.id} have completed`,
      suggestion: `see: ${commandName()} groups show ${group.id}`,
    });
  }
}

/** A line among those of tasks. */
export function endOfGroup({ id, state, reason, done, count }: GroupView): TaskEnd {
  const told = reason ?? `${done} of ${count} have completed`;
  return { id, state, node: null, exit_code: null, signal: null, reason: told };
}

function invalid(message: string, suggestion?: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}

const tones: Readonly<Record<GroupView['state'], Tone>> = {
  queued: 'off',
  running: 'plain',
  completed: 'ok',
  failed: 'danger',
  cancelled: 'off',
};

const state: Fields<GroupView>['state'] = { tone: (group) => tones[group.state] };
const counts = {
  count: { align: 'right' },
  done: { align: 'right' },
  failed: { align: 'right' },
  running: { align: 'right' },
} as const;
const left: Fields<GroupView>['remaining_ms'] = {
  title: 'left',
  as: (ms) => formatDuration(Math.ceil(ms / 1000) * 1000),
  align: 'right',
};
const command: Fields<GroupView>['command'] = {
  value: (group) => shellWords(group.command),
  as: commandText,
  mayShrink: true,
};

const groupListView = {
  id: (group: GroupView) => group.id,
  columns: columnsOf<GroupView>({
    id: {},
    name: { mayShrink: true },
    state,
    ...counts,
    remaining_ms: left,
    command,
  }),
};

export const listGroups = listing(
  groupListView,
  async (cli) => (await cli.client()).all('GET /groups'),
  "no groups; try: muster map 'echo {}' ::: a b c",
);

const groupView = viewOf<GroupView>('id', {
  id: {},
  name: {},
  state,
  reason: {},
  command,
  ...counts,
  cancelled: {},
  max_running: {},
  remaining_ms: left,
  owner: {},
  created_at: { as: timeAndAge },
  ended_at: { as: timeAndAge },
  outputs_keyed_by: [],
  is_owner: [],
});

export const showGroup = showing(groupView, (cli, id) => cli.request('GET /groups/:id', { id }));
