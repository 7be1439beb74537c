/** Parses the values of `--volume` and `--mount`, and of the same fields in the console. */
import { type ErrorExtras, MusterError } from '../../lib/errors.ts';
import type { HostMount, VolumeMount } from './spec.ts';

type Kind = 'volume' | 'mount';

const invalid = (kind: Kind, value: string, extras: ErrorExtras) =>
  new MusterError(
    'INVALID_ARGUMENT',
    `invalid ${kind} ${JSON.stringify(value.slice(0, 80))}`,
    extras,
  );

/** Parses `NAME[/SUBPATH]:PATH[:OPTIONS]`. */
export function parseVolume(value: string): VolumeMount {
  const [, name, subpath, target, text] =
    /^([A-Za-z0-9][^:/]*)(?:\/([^:]+))?:(\/[^:]*)(?::(.*))?$/s.exec(value) ?? [];
  if (name === undefined || target === undefined) {
    throw invalid('volume', value, {
      details:
        'expected a volume name and an absolute mount path; a host directory needs a mount (--mount)',
      suggestion: 'use a form such as data:/data',
    });
  }
  const options = optionsOf('volume', value, text, ['ro', 'rw', 'nocopy']);
  return {
    name,
    target,
    ...(subpath !== undefined && { subpath }),
    ...(options.includes('ro') && { read_only: true }),
    ...(options.includes('nocopy') && { no_copy: true }),
  };
}

/** Parses `SOURCE[:PATH][:OPTIONS]`. The source is a host path, or the name of a shared file system. */
export function parseMount(value: string): HostMount {
  const [, source, target = source, text] =
    /^([/A-Za-z0-9][^:]*?)\/*(?::(\/[^:]*))?(?::(.*))?$/s.exec(value) ?? [];
  if (source === undefined || !target?.startsWith('/')) {
    throw invalid('mount', value, {
      details:
        'expected the absolute path of a shared directory, or a share name and a path; see: muster shares',
      suggestion: 'use a form such as /mnt/models, /srv/photos:/photos:rw or apps:/data:rw',
    });
  }
  const options = optionsOf('mount', value, text, ['ro', 'rw', 'create']);
  return {
    source,
    target,
    ...(options.includes('rw') && { writable: true }),
    ...(options.includes('create') && { create: true }),
  };
}

/**
 * Like `parseMount`, for a path that the caller has typed. An admin needs no share for such a path.
 * @param origin The id of the caller's node.
 */
export function parseApprovedMount(value: string, origin?: string): HostMount {
  return { ...parseMount(value), approval: origin === undefined ? {} : { origin } };
}

/** The inverse of `parseVolume`. */
export function volumeText(mount: Omit<VolumeMount, 'seed' | 'seed_attributes'>): string {
  const { name, subpath, target, read_only: ro, no_copy: nocopy } = mount;
  return `${name}${subpath ? `/${subpath}` : ''}:${target}${optionsText({ ro, nocopy })}`;
}

/** The inverse of `parseMount`. */
export function mountText({ source, target, writable: rw, create }: HostMount): string {
  return `${source}:${target}${optionsText({ rw, create })}`;
}

function optionsText(options: Readonly<Record<string, boolean | undefined>>): string {
  const names = Object.keys(options).filter((name) => options[name]);
  return names.length === 0 ? '' : `:${names.join(',')}`;
}

function optionsOf(kind: Kind, value: string, text: string | undefined, known: readonly string[]) {
  const options = text?.split(',') ?? [];
  const unknown = options.find((option) => !known.includes(option));
  if (unknown === undefined && !(options.includes('ro') && options.includes('rw'))) return options;
  throw invalid(kind, value, {
    details:
      unknown === undefined
        ? 'ro contradicts rw'
        : `unknown mount option ${JSON.stringify(unknown)}`,
    suggestion: `use these options, separated by commas: ${known.join(', ')}`,
  });
}
