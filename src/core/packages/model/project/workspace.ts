/** Finds the uv workspace of a project. See https://docs.astral.sh/uv/concepts/projects/workspaces/. */

import { posix } from 'node:path';
import { type Pyproject, parsePyproject } from '../documents.ts';
import { normalised } from '../requirements.ts';
import type { CallerMachine } from './caller.ts';

export interface Workspace {
  readonly root: string;
  /** The directories of the members that are named as a source, and which uv therefore builds itself. */
  readonly sources: readonly string[];
}

/** `**` in a pattern of members descends at most this many directories. */
const depthMax = 4;

/**
 * Returns undefined unless the project is the root of a workspace or one of its members.
 * @throws INVALID_ARGUMENT if a pyproject.toml that uv would read is invalid
 */
export function workspaceOf(machine: CallerMachine, directory: string): Workspace | undefined {
  const manifestOf = (project: string): Pyproject | undefined => {
    const path = machine.paths.join(project, 'pyproject.toml');
    const text = machine.text(path, 'settings');
    return text === undefined ? undefined : parsePyproject(text, path);
  };
  const own = manifestOf(directory);
  const root = own?.tool?.uv?.workspace
    ? directory
    : own && machine.ancestorsOf(directory).slice(1).find(manifestOf);
  const { members = [], exclude = [] } = (root && manifestOf(root)?.tool?.uv?.workspace) || {};
  if (root === undefined || members.length === 0) return undefined;
  const matching = (patterns: readonly string[]) =>
    patterns.flatMap((pattern) => expand(machine, root, pattern.split('/'), depthMax));
  const excluded = matching(exclude);
  const projects = [root, ...matching(members).filter((it) => !excluded.includes(it))];
  if (!projects.includes(directory)) return undefined;
  const manifests = new Map(projects.map((project) => [project, manifestOf(project)]));
  const names = [...manifests.values()]
    .flatMap((manifest) => Object.entries(manifest?.tool?.uv?.sources ?? {}))
    .filter(([, sources]) => [sources].flat().some((source) => source.workspace))
    .map(([name]) => normalised(name));
  const isSource = (project: string) =>
    names.includes(normalised(manifests.get(project)?.project?.name ?? ''));
  return { root, sources: [...manifests.keys()].filter(isSource) };
}

/** Returns the directories that match the segments of a glob. */
function expand(
  machine: CallerMachine,
  directory: string,
  segments: readonly string[],
  depth: number,
): readonly string[] {
  const [first, ...rest] = segments;
  if (!machine.isDirectory(directory) || depth < 0) return [];
  if (first === undefined) return [directory];
  const below = (name: string) => machine.paths.resolve(directory, name);
  if (!/[*?[]/.test(first)) return expand(machine, below(first), rest, depth);
  const children = machine.files.list(directory).filter((name) => posix.matchesGlob(name, first));
  return first === '**'
    ? [
        ...expand(machine, directory, rest, depth),
        ...children.flatMap((name) => expand(machine, below(name), segments, depth - 1)),
      ]
    : children.flatMap((name) => expand(machine, below(name), rest, depth));
}
