/** Describes the request and the plan of a restore, for the CLI and the console. */
import { shellWords } from '../../../lib/command-text.ts';
import type { Choice } from '../../../lib/errors.ts';
import { formatSize } from '../../../lib/size.ts';

/** The fields of `RestoreRequest` that decide what is restored. */
export interface RestoreFields {
  readonly id: string;
  readonly snapshot?: string;
  readonly into?: string;
  readonly paths?: readonly string[];
  readonly include?: readonly string[];
  readonly exclude?: readonly string[];
  readonly skip_live?: boolean;
}

/** The fields whose flag has another name. */
const flags = new Map([
  ['paths', 'path'],
  ['node', 'on'],
  ['accept_loss', 'yes'],
]);

/** The command that sends a request, with all its fields. */
export function restoreCommand({ id, ...fields }: RestoreFields): string {
  const words = Object.entries(fields).flatMap(([field, value]: [string, unknown]) => {
    const flag = `--${flags.get(field) ?? field.replaceAll('_', '-')}`;
    const values = [value].flat().filter(Boolean);
    if (typeof value === 'boolean' || field === 'in_place') return values.length > 0 ? flag : [];
    return values.flatMap((it) => [flag, String(it)]);
  });
  return shellWords(['muster', 'restore', id, ...words]);
}

type FormatTime = (iso: string) => string;

export const choiceText = ({ description, at }: Choice, formatTime: FormatTime): string =>
  at === undefined ? description : `${description} from ${formatTime(at)}`;

/** Names the command for each choice that a request has left open. */
export const choiceCommands = (
  request: RestoreFields,
  choices: readonly Choice[],
  formatTime: FormatTime,
): string =>
  choices
    .map(
      (it) =>
        `to ${choiceText(it, formatTime)}, run \`${restoreCommand({ ...request, ...it.fields })}\``,
    )
    .join('; ');

/** The fields of `RestorePlanView`. */
interface Plan {
  readonly snapshot: string | null;
  readonly created_at: string;
  readonly node: string;
  readonly restarts: boolean;
  readonly deploys: boolean;
  readonly images: readonly {
    readonly service: string;
    readonly from: string | null;
    readonly to: string | null;
  }[];
  readonly settings: readonly {
    readonly service: string;
    readonly variables: readonly string[];
    readonly secrets: readonly string[];
  }[];
  readonly paths: readonly {
    readonly path: string;
    readonly action: string;
    readonly reason: string | null;
  }[];
  readonly disks: readonly {
    readonly paths: readonly string[];
    readonly needed_bytes: number;
    readonly free_bytes: number;
  }[];
  readonly notes: readonly string[];
}

export const overwrittenBy = ({ paths }: Plan): string[] =>
  paths.flatMap(({ path, action }) => (action === 'overwrite' ? path : []));

export function effectsOf({ restarts, deploys, paths }: Plan): string {
  const services = restarts
    ? `The services restart with their ${deploys ? 'earlier' : 'present'} settings.`
    : 'No service restarts.';
  const setsAside = paths.some(({ action }) => action === 'replace');
  return setsAside ? `${services} Replaced files are set aside.` : services;
}

const shortImage = (image: string | null) =>
  image?.replace(/(@sha256:.{12}).*/, '$1') ?? 'no image';

const imageLinesOf = ({ images }: Plan): string[] =>
  images.map(({ service, from, to }) =>
    from === null
      ? `${service} gets ${shortImage(to)}.`
      : `${service} changes from ${shortImage(from)} to ${shortImage(to)}.`,
  );

const namesText = (noun: string, names: readonly string[]) =>
  names.length === 0 ? [] : `the ${noun}${names.length > 1 ? 's' : ''} ${names.join(', ')}`;

/** What changes in each service. */
export const changeLinesOf = (plan: Plan): string[] => [
  ...imageLinesOf(plan),
  ...plan.settings.map(({ service, variables, secrets }) => {
    const parts = [namesText('variable', variables), namesText('secret', secrets)].flat();
    return `In ${service}, the restore reverts ${parts.join(', and ')}.`;
  }),
];

export function planLines(plan: Plan, formatTime: FormatTime): readonly string[] {
  const { snapshot, created_at: at, node, paths, disks, notes } = plan;
  const lost = overwrittenBy(plan).join(', ');
  return [
    `${snapshot ? `Snapshot ${snapshot}` : 'The state before the restore'} of ${formatTime(at)}, on ${node}:`,
    ...paths.map(
      ({ path, action, reason }) => `  ${action.padEnd(9)} ${path}${reason ? ` (${reason})` : ''}`,
    ),
    ...disks
      .filter((it) => it.needed_bytes > 0)
      .map(
        (it) =>
          `Needs ${formatSize(it.needed_bytes)} for ${it.paths.join(', ')}; ${formatSize(it.free_bytes)} are available.`,
      ),
    effectsOf(plan),
    ...changeLinesOf(plan),
    ...notes.map((note) => `Note: ${note}.`),
    ...(lost
      ? [
          `The restore fits only in place. Once the snapshot is verified, the present files of ${lost} are deleted, and no undo exists.`,
        ]
      : []),
  ];
}
