/** Handler for `muster apply`, which selects between configuration, a task file and a policy file. */
import { stat } from 'node:fs/promises';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Cli } from '../cli.ts';
import { flagName } from '../compose/flags.ts';
import { canPrompt, readTextArgument } from '../prompt.ts';
import type { RunOptions } from '../tasks/spec.ts';
import type { ApplyFlags } from './apply.ts';

/** The flags that apply to only one type of file. */
const ownFlags = {
  configuration: ['prune', 'plan', 'allow', 'skipBackup'],
  tasks: ['idempotencyKey', 'receipt', 'reuse', 'verify'],
  policy: ['name'],
} as const;
type FileType = keyof typeof ownFlags;

type Options = ApplyFlags &
  Pick<RunOptions, (typeof ownFlags)['tasks' | 'policy'][number]> & {
    readonly file?: readonly string[];
    readonly type?: FileType;
  };

/** The parser of the chosen type rejects a file that only resembles it. */
function typeOf(text: string): FileType {
  const hasKind = /"kind"\s*:\s*"(policy|pool|alert|project|service|schedule|backup)"/.test(text);
  if (/^(kind|services):/m.test(text) || (hasKind && /^[ \t]*\{/m.test(text)))
    return 'configuration';
  return /^[ \t]*\[\[\s*rule\s*\]\]|"(rules|scoring)"\s*:\s*\{/m.test(text) ? 'policy' : 'tasks';
}

const invalid = (message: string, suggestion: string) =>
  new MusterError('INVALID_ARGUMENT', message, { suggestion });

export async function apply(cli: Cli, words: readonly string[], options: Options): Promise<number> {
  const paths = [...(options.file ?? []), ...words];
  if (paths.length === 0 && options.type !== 'tasks')
    throw invalid('expected a file or directory', 'for example: muster apply -f cluster/');
  const [path = '-'] = paths;
  const entries = await Promise.all(paths.map((one) => stat(one).catch(() => undefined)));
  const hasDirectory = entries.some((entry) => entry?.isDirectory());
  const isSingle =
    paths.length < 2 && (!hasDirectory || (options.type ?? 'configuration') !== 'configuration');
  if (path === '-' && canPrompt(cli)) await cli.note('enter the content, then press Ctrl-D');
  const what = options.type === 'tasks' ? 'the task file' : undefined;
  const text = isSingle
    ? await readTextArgument(
        path,
        what,
        /\.(ya?ml|toml)$/i.test(path) ? undefined : limits.taskFileBytesMax,
      )
    : undefined;
  const type = options.type ?? (text === undefined ? 'configuration' : typeOf(text));
  for (const [other, names] of Object.entries(ownFlags)) {
    const stray = names.find((name) => other !== type && options[name] !== undefined);
    if (stray)
      throw invalid(`${flagName(stray)} applies only to the file type ${other}`, 'omit it');
  }
  if (type === 'configuration') {
    if (options.prune && !hasDirectory)
      throw invalid('--prune needs a directory', 'name the directory that has all objects to keep');
    const texts = new Map(text === undefined ? [] : [[path, text]]);
    return await (await import('./apply.ts')).applyDocuments(cli, paths, texts, options);
  }
  if (text === undefined) throw invalid('expected one file', 'apply each file separately');
  if (type === 'tasks')
    await (await import('../tasks/submit.ts')).submitTasks(cli, path, text, options);
  else await (await import('../policy/actions.ts')).applyPolicy(cli, path, text, options);
  return 0;
}
