/** Parses the values of `--volume` and `--mount`. */
import { invalidFlagValue } from '../../cli/command.ts';
import type { HostMount, VolumeMount } from '../model/spec.ts';

/** Parses `NAME[/SUBPATH]:PATH[:OPTIONS]`. */
export function parseVolume(value: string): VolumeMount {
  const [, name, subpath, target, text] =
    /^([A-Za-z0-9][^:/]*)(?:\/([^:]+))?:(\/[^:]*)(?::(.*))?$/s.exec(value) ?? [];
  if (name === undefined || target === undefined) {
    throw invalidFlagValue('--volume', value, {
      details:
        'expected a volume name and an absolute mount path; for a host directory, use --mount',
      suggestion: 'use the form --volume data:/data',
    });
  }
  const options = optionsOf('--volume', value, text, ['ro', 'rw', 'nocopy']);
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
    throw invalidFlagValue('--mount', value, {
      details:
        'expected the absolute path of a shared directory, or a share name and a path; see: muster shares',
      suggestion:
        'use --mount /mnt/models, --mount /srv/photos:/photos:rw or --mount apps:/data:rw',
    });
  }
  const options = optionsOf('--mount', value, text, ['ro', 'rw', 'create']);
  return {
    source,
    target,
    ...(options.includes('rw') && { writable: true }),
    ...(options.includes('create') && { create: true }),
  };
}

function optionsOf(
  flag: string,
  value: string,
  text: string | undefined,
  known: readonly string[],
) {
  const options = text?.split(',') ?? [];
  const unknown = options.find((option) => !known.includes(option));
  if (unknown === undefined && !(options.includes('ro') && options.includes('rw'))) return options;
  throw invalidFlagValue(flag, value, {
    details:
      unknown === undefined
        ? 'ro contradicts rw'
        : `unknown mount option ${JSON.stringify(unknown)}`,
    suggestion: `use these options, separated by commas: ${known.join(', ')}`,
  });
}
