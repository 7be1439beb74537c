/** Reads what install.sh prints. Packages can run their own code there, so all of it is untrusted. */

import { InstalledPackages } from '../../../domain/tasks/outcome.ts';
import { packagesMountPoint } from '../../../domain/tasks/packages.ts';
import { optional, type Static, Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';
import { type CondaSettings, isUrl, withoutFinalSlash, withoutLogin } from './conda-settings.ts';
import { defaultChannel } from './installation.ts';

const SolvedPackage = Type.Object({
  url: Type.String({ pattern: '^[^\\s#]+$' }),
  ...optional({
    sha256: Type.String({ pattern: '^[0-9a-f]*$' }),
    md5: Type.String({ pattern: '^[0-9a-f]*$' }),
  }),
});
const SolverOutput = Type.Object(
  optional({
    actions: Type.Object({ LINK: Type.Array(SolvedPackage) }),
    solver_problems: Type.Array(Type.String()),
    log_history: Type.Array(Type.Object({ level: Type.String(), message: Type.String() })),
  }),
);

/** Parses the result of `micromamba create --dry-run --json`. Returns `{}` for any other text. */
export function parseSolverOutput(text: string): Static<typeof SolverOutput> {
  try {
    const output: unknown = JSON.parse(text);
    return matches(SolverOutput, output) ? output : {};
  } catch {
    return {};
  }
}

/**
 * Returns the line of a lock for a package: `CHANNEL/SUBDIR/FILE#DIGEST`. A named channel stays a name, so
 * that each node downloads from its own mirror.
 */
export function lockLineOf(
  { url, sha256, md5 }: Static<typeof SolvedPackage>,
  channels: readonly string[],
  { mirror }: CondaSettings,
): string {
  const [, base = '', file = ''] = /^(.*)(\/[^/]+\/[^/]+)$/.exec(withoutLogin(url)) ?? [];
  const named = channels.find((name) => !isUrl(name) && base.endsWith(`/${name}`));
  const channel = mirror && base === withoutLogin(mirror) ? defaultChannel : (named ?? base);
  const digest = sha256 || md5;
  return `${channel}${file}${digest ? `#${digest}` : ''}`;
}

/**
 * Returns the input of `micromamba create --file`, with the node's mirror and the logins of the channels.
 * install.sh completes the names that have no mirror.
 */
export function explicitFileOf(
  lock: readonly string[],
  channels: readonly string[],
  { mirror = defaultChannel }: CondaSettings,
): string {
  const sources = [
    { base: defaultChannel, url: mirror },
    ...channels.map(withoutFinalSlash).map((url) => ({ base: withoutLogin(url), url })),
  ];
  const located = lock.map((line) => {
    const source = sources.find(({ base }) => line.startsWith(`${base}/`));
    return source ? source.url + line.slice(source.base.length) : line;
  });
  return ['@EXPLICIT', ...located, ''].join('\n');
}

/** What a task needs to use an environment. It is stored beside the environment's files. */
export const Activation = Type.Object({
  /** The directories that precede the task's PATH. */
  path: Type.Array(Type.String()),
  env: Type.Record(Type.String(), Type.String()),
  installed: InstalledPackages,
});
export type Activation = Static<typeof Activation>;

/** A line of `uv pip freeze` for a package from an index. */
export const pinPattern = '^[A-Za-z0-9][\\w.-]{0,100}==[\\w.!+-]{1,100}$';
/** The variables of the shell itself, and those that only Muster may set. */
const reservedVariable = /^(MUSTER_.*|_|PS1|SHLVL|(OLD)?PWD|HOME|PATH)$/;

/**
 * Parses the result of an installation: the output of `uv pip freeze`, the list of Python's packages, and the
 * output of `env -0`, with a NUL between them.
 * @param variables Further variables to set.
 */
export function parseInstallerOutput(text: string, variables: Readonly<Record<string, string>>) {
  const [frozen = '', list = '', ...entries] = text.split('\0');
  const activated = entries.flatMap((entry) => {
    const at = entry.indexOf('=');
    return at > 0 ? [[entry.slice(0, at), entry.slice(at + 1)] as const] : [];
  });
  const path = activated.find(([name]) => name === 'PATH')?.[1].split(':') ?? [];
  const env = [...activated, ...Object.entries(variables)].filter(
    ([name]) => /^[A-Za-z_]\w*$/.test(name) && !reservedVariable.test(name),
  );
  const activation = {
    path: path.filter((directory) => directory.startsWith(`${packagesMountPoint}/env/`)),
    env: Object.fromEntries(env),
  };
  const isPin = new RegExp(pinPattern);
  const lines = frozen.split('\n');
  const origins = lines.filter((line) => line !== '' && !isPin.test(line));
  const listed = [...list.split('\n').filter(Boolean), ...origins];
  return { activation, pins: lines.filter((line) => isPin.test(line)), listed };
}

/** Shorter values also occur by chance. */
const maskedLengthMin = 6;

/** Masks the values of secrets in a log. The installers print a URL without its login, but with its path. */
export function withoutSecrets(log: string, values: readonly string[]): string {
  return values
    .flatMap((value) => value.split(/\s+/))
    .map((word) => withoutFinalSlash(withoutLogin(word)))
    .filter((word) => word.length >= maskedLengthMin)
    .reduce((text, word) => text.replaceAll(word, '[secret]'), withoutLogin(log));
}

/** The lines of a log, without empty ones, colours and rules. */
export function logLinesOf(log: string): readonly string[] {
  return withoutLogin(log)
    .split(/[\r\n]+/)
    .map((line) => line.replace(/\p{Cc}\[[\d;?]*[A-Za-z]/gu, '').trimEnd())
    .filter((line) => /\w/.test(line));
}

const summaryLengthMax = 400;

/**
 * Returns the installer's error as one line: from the first line that reports one, or else the last lines.
 */
export function summariseFailure(log: string): string {
  const lines = logLinesOf(log);
  const first = lines.findIndex((line) => /^\s*(error\b|critical\b|×)/.test(line));
  const text = lines
    .slice(first < 0 ? -3 : first)
    .map((line) => line.replace(/^\s*(error|critical)\b:?( +libmamba)?|[×│├╰└─▶]/g, ' '))
    .join(' ')
    .replace(/\s+/g, ' ')
    .trim();
  return text.length > summaryLengthMax ? `${text.slice(0, summaryLengthMax)}…` : text;
}
