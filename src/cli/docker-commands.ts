/** Translates the command lines of Docker, Compose and Swarm whose flags determine Muster's command. */
import { isImageName } from './flag-spellings.ts';

type Words = readonly string[];
type Flag = readonly [name: string, value: string];

/** Separates the flags that match `names`, each of which has a value, from the other words. */
function takeFlags(words: Words, names: RegExp, { onlyLeading = false } = {}) {
  const flags: Flag[] = [];
  const others: string[] = [];
  for (const rest = [...words]; rest.length > 0; ) {
    const word = rest.shift() ?? '';
    const [name = '', value] = word.split(/=(.*)/s);
    if (names.test(name)) flags.push([name, value ?? rest.shift() ?? '']);
    else others.push(word, ...(onlyLeading || word === '--' ? rest.splice(0) : []));
  }
  return { flags, others };
}

const composeFlags = [
  { names: /^(-f|--file)$/, flag: '--file', variable: 'COMPOSE_FILE' },
  { names: /^(-p|--project-name)$/, flag: '--project', variable: 'COMPOSE_PROJECT_NAME' },
  { names: /^--profile$/, flag: '--profile', variable: 'COMPOSE_PROFILES' },
  { names: /^--env-file$/, flag: '--env-file', variable: 'COMPOSE_ENV_FILES' },
] as const;

/** Reads the flags before the verb of `compose`, both as flags of `deploy` and as Compose's variables. */
export function splitCompose(words: Words) {
  const anyName = new RegExp(composeFlags.map(({ names }) => names.source).join('|'));
  const { flags, others: command } = takeFlags(words, anyName, { onlyLeading: true });
  const deployFlags: string[] = [];
  const variables: Record<string, string> = {};
  for (const { names, flag, variable } of composeFlags) {
    const values = flags.flatMap(([name, value]) => (names.test(name) ? value : []));
    deployFlags.push(...values.map((value) => `${flag}=${value}`));
    if (values.length > 0) variables[variable] = values.join(flag === '--file' ? ':' : ',');
  }
  return { command, deployFlags, variables };
}

const runSwitch = /^(-[dit]+|--(detach|init|privileged|read-only|rm))$/;
const runFlag = new RegExp(
  `^(-d?[emupvw]|--(${`add-host cap-add cap-drop cpus device dns entrypoint env env-file gpus group-add health-[a-z-]+
    hostname image ipc memory mount name net network node on pid platform publish pull restart security-opt
    shm-size stop-signal stop-timeout sysctl tmpfs ulimit user volume workdir`.replace(
    /\s+/g,
    '|',
  )}))(=|$)`,
);

/** A detached container with a published port or a restart policy is a service in Muster. */
function forRun(args: Words): Words | undefined {
  const flags: string[] = [];
  const rest = [...args];
  while (/^-(?!-$)/.test(rest[0] ?? '')) {
    const word = rest.shift() ?? '';
    if (!runSwitch.test(word) && !runFlag.test(word)) return undefined;
    // Muster's own `--network` has no value.
    const isSwitch =
      runSwitch.test(word) || (word === '--network' && !/^(host|none|bridge)$/.test(rest[0] ?? ''));
    flags.push(isSwitch || word.includes('=') ? word : `${word}=${rest.shift()}`);
  }
  const has = (pattern: RegExp) => flags.some((flag) => pattern.test(flag));
  if (!has(/^(-[it]*d|--detach$)/) || !has(/^(-d?p=.*:|--publish=|--restart=(?!no$))/))
    return undefined;
  if (has(/^--name=/)) return ['deploy', '--create-only', ...args];
  const [image = ''] = rest;
  const name = /([a-z][a-z\d-]*)(?:[:@][^/]*)?$/.exec(image)?.[1];
  return name && isImageName(image, true)
    ? ['deploy', '--create-only', `--name=${name}`, ...args]
    : undefined;
}

/** In `deploy web nginx:1`, the tag shows that the word is neither a program nor a Compose service. */
function forDeploy([name = '', image = '', ...rest]: Words): Words | undefined {
  const isImage = !name.startsWith('-') && image.includes(':') && isImageName(image, false);
  return isImage ? ['deploy', name, `--image=${image}`, ...rest] : undefined;
}

function forNodeUpdate(args: Words): Words | undefined {
  const labels = takeFlags(args, /^--label-(add|rm)$/);
  const pairs = labels.flags.map(([name, value]) => (name === '--label-rm' ? `${value}=` : value));
  if (pairs.length > 0) return ['nodes', 'label', ...labels.others, ...pairs];
  const { flags, others } = takeFlags(args, /^--availability$/);
  const state = flags.at(-1)?.[1];
  if (state === 'drain') return ['nodes', 'drain', ...others];
  return state === 'active' ? ['nodes', 'undrain', ...others] : undefined;
}

function forScale(args: Words): Words | undefined {
  const { flags, others } = takeFlags(args, /^--replicas$/);
  const count = flags.at(-1)?.[1];
  return count && others.length === 1 ? ['scale', `${others[0]}=${count}`] : undefined;
}

function forServiceUpdate(args: Words): Words | undefined {
  const without = (flag: string) => args.filter((word) => word !== flag);
  if (args.length === 2 && args.includes('--rollback'))
    return ['services', 'rollback', ...without('--rollback')];
  if (args.length === 2 && args.includes('--force'))
    return ['services', 'restart', ...without('--force')];
  return forScale(args);
}

function forStackDeploy(args: Words): Words | undefined {
  const { flags, others } = takeFlags(args, /^(-c|--compose-file)$/);
  if (flags.length === 0) return undefined;
  const rest = others.map((word) => (word.startsWith('-') ? word : `--project=${word}`));
  return ['deploy', ...flags.map(([, file]) => `--file=${file}`), ...rest];
}

/** Many images have no `ps`. */
const processListScript = `command -v ps >/dev/null && exec ps -ef
for p in /proc/[0-9]*; do echo "\${p#/proc/} $(tr '\\0' ' ' <$p/cmdline)"; done`;

/** Applies `translate` if the arguments are exactly one name. */
const withName = (translate: (name: string) => Words) => (args: Words) => {
  const [name = '-', ...others] = args.filter((word) => word !== '--no-stream');
  return name.startsWith('-') || others.length > 0 ? undefined : translate(name);
};

const translators = new Map<string, (args: Words) => Words | undefined>([
  ['run', forRun],
  ['scale', forScale],
  [
    'volumes create',
    ([flag, ...rest]) => (flag === '--name' ? ['volumes', 'create', ...rest] : undefined),
  ],
  ['deploy', forDeploy],
  ['port', ([name = '', port = '']) => (/^\d+$/.test(port) ? ['ps', name] : undefined)],
  ['nodes update', forNodeUpdate],
  ['services update', forServiceUpdate],
  ['projects deploy', forStackDeploy],
  ['top', withName((name) => ['exec', '-Tn', name, 'sh', '-c', processListScript])],
  ['stats', withName((name) => ['tasks', 'metrics', name])],
]);

/** Returns undefined if the line needs no such translation. */
export function translateDockerCommand(words: Words): Words | undefined {
  const attempt = (count: number) =>
    translators.get(words.slice(0, count).join(' '))?.(words.slice(count));
  return attempt(2) ?? attempt(1);
}
