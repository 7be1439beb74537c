/** Finds the volumes and host paths that the user means by a word, in an application or in a backup. */
import { MusterError } from '../../../lib/errors.ts';
import { pathVolumeName, resourceName } from '../../services/projects/model/names.ts';
import type { ProjectRecord } from '../../services/projects/model/project.ts';
import { type Application, mountPointsOf, partsOf } from './application.ts';

export interface NamedPart {
  /** The volume or host path. */
  readonly source: string;
  /** Differs from `source` while a volume replaces a host path that has moved. */
  readonly path: string;
  /** Its mount points, and the symbolic links that lead to it. */
  readonly aliases: readonly string[];
}

export interface PartNames {
  readonly parts: readonly NamedPart[];
  /** The projects whose Compose files can name the parts. */
  readonly projects: readonly string[];
  /** The directories from which their relative paths start. */
  readonly directories: readonly string[];
}

export interface Located {
  readonly source: string;
  /** Empty for the whole part. */
  readonly subpath: string;
}

type Project = Pick<ProjectRecord, 'name' | 'hosts' | 'deployedFrom'>;

function directoriesOf(projects: readonly Project[]): readonly string[] {
  const all = projects.flatMap(({ hosts = {}, deployedFrom = '/' }) => {
    const bases = Object.values(hosts).flatMap(({ base }) => base ?? []);
    return bases.length > 0 ? bases : deployedFrom;
  });
  // A project from the API has the directory `/`.
  return [...new Set(all)].filter((it) => it !== '/');
}

/** @param projects Those of the application's services. */
export function partNamesIn(application: Application, projects: readonly Project[]): PartNames {
  const { services } = application;
  const movedPaths = services.flatMap(({ location }) => location?.movedPaths ?? []);
  const links = projects
    .flatMap(({ hosts = {} }) => Object.values(hosts))
    .flatMap((host) => Object.entries(host.links));
  const parts = partsOf(application).map((source) => {
    const path = movedPaths.find(({ name }) => name === source)?.source ?? source;
    const aliases = [
      ...mountPointsOf(services, source).flatMap((it) => (it.subpath ? [] : it.target)),
      ...links.flatMap(([link, real]) => (real === path ? link : [])),
    ];
    return { source, path, aliases: [...new Set(aliases)] };
  });
  return {
    parts,
    projects: projects.map(({ name }) => name),
    directories: directoriesOf(projects),
  };
}

function partsNamed(word: string, { parts, projects }: PartNames): readonly NamedPart[] {
  const volumes = projects.flatMap((it) => [resourceName(it, word), pathVolumeName(it, word)]);
  return parts.filter(
    ({ source, path, aliases }) =>
      ['*', source, path, ...aliases].includes(word) || volumes.includes(source),
  );
}

/** Resolves the `./` or `../` with which a word begins. */
function resolve(directory: string, word: string): string {
  if (word.startsWith('../')) return resolve(directory.replace(/\/[^/]*$/, ''), word.slice(3));
  return `${directory}/${word.replace(/^\.(\/|$)/, '')}`;
}

/** Each beginning of a word is compared with every part, so this bounds the cost of a hostile word. */
const partDepthMax = 32;

/** Splits a word after the longest beginning that names a part. */
function split(word: string, names: PartNames): readonly Located[] {
  const isRelative = /^\.\.?(\/|$)/.test(word);
  const absolute = isRelative ? names.directories.map((it) => resolve(it, word)) : [];
  for (const spelling of [...absolute, word]) {
    const segments = spelling.replace(/\/+$/, '').split('/');
    for (let count = Math.min(segments.length, partDepthMax); count > 0; count--) {
      const head = segments.slice(0, count).join('/');
      const subpath = segments.slice(count).join('/');
      const parts = head === '*' && subpath ? [] : partsNamed(head, names);
      if (parts.length > 0) return parts.map(({ source }) => ({ source, subpath }));
    }
  }
  return [];
}

/**
 * A word names a part as in the cluster, as in the Compose file or by a mount point, and can continue with a
 * path in it. `*` names all parts.
 */
export function locate(word: string, names: PartNames): readonly Located[] {
  const found = split(word, names);
  if (found.length > 0 || /^\.{0,2}(\/|$)/.test(word)) return found;
  // `photos` means `./photos`, but a mistyped volume must not become a path in a mount of `.`.
  return split(`./${word}`, names).filter(({ source }) =>
    names.directories.some((it) => source.startsWith(`${it}/`)),
  );
}

/**
 * Like `locate`, but throws INVALID_ARGUMENT if a word could affect other data than the user means.
 * @param isValid Tests the path in a part. Without it, the word must name a whole part.
 */
export function requireLocated(
  word: string,
  names: PartNames,
  isValid?: (subpath: string) => boolean,
  hint = '',
): readonly Located[] {
  const found = locate(word, names);
  const isAccepted = ({ subpath }: Located) => subpath === '' || isValid?.(subpath);
  if (word === '*' || (found.length === 1 && found.every(isAccepted))) return found;
  const sources = names.parts.map(({ source }) => source).join(', ');
  throw new MusterError(
    'INVALID_ARGUMENT',
    `${word} does not identify one volume or bind mount${isValid ? ', or a path in one' : ''}`,
    {
      suggestion: sources
        ? `${isValid ? 'begin with' : 'name'} one of: ${sources}${hint}`
        : 'that version mounts no data; if you have added a mount, deploy it first',
    },
  );
}
