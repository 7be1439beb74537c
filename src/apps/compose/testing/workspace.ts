/** A project directory in memory, for tests of the loader and the translation. */
import type { LoadOptions } from '../model/loader/load.ts';
import { describeDiagnostic } from '../model/loader/value.ts';
import { completeSpec, noSurroundings, type Surroundings } from '../model/specs.ts';
import type { ProjectSource, ServiceOptions } from '../model/translate/draft.ts';
import { applyGatewayOptions, reportGatewayGaps } from '../model/translate/gateway.ts';
import { translateProject } from '../model/translate/translate.ts';

export const directory = '/home/ann/shop';

/** @param files Text by path relative to `directory`. */
export function sourceOf(
  files: Readonly<Record<string, string>>,
  env: Readonly<Record<string, string>> = {},
): ProjectSource {
  const byPath = new Map(
    Object.entries(files).map(([path, text]) => [`${directory}/${path}`, text]),
  );
  return {
    directory,
    read: (path) => byPath.get(path),
    variable: (name) => new Map(Object.entries(env)).get(name),
    describe(path) {
      const inside = [...byPath].filter(([other]) => `${other}/`.startsWith(`${path}/`));
      const refs = inside.map(([other, text]) => ({
        path: other.slice(path.length + 1) || 'file',
        sha256: text.length.toString(16).padStart(64, 'a'),
        size_bytes: text.length,
      }));
      return refs.length === 0
        ? undefined
        : { type: byPath.has(path) ? 'file' : 'directory', files: refs };
    },
  };
}

/** Translates `compose.yaml`, and returns the specs by service and the diagnostics as text. */
export function translated(
  compose: string,
  {
    files = {},
    around = {},
    gateway = {},
    ...options
  }: Partial<Omit<LoadOptions, 'files'>> & {
    files?: Record<string, string>;
    around?: Partial<Surroundings>;
    gateway?: ServiceOptions;
  } = {},
) {
  const scope = translateProject(sourceOf({ 'compose.yaml': compose, ...files }), {
    files: ['compose.yaml'],
    ...options,
  });
  const surroundings = { ...noSurroundings, ...around };
  applyGatewayOptions(scope, gateway);
  reportGatewayGaps(scope, (name) => surroundings.storedOptions(name));
  const completed = [...scope.drafts.values()].map((draft) =>
    completeSpec(draft, scope, surroundings),
  );
  for (const service of completed) service.report();
  const { problems, notes } = scope.project.diagnostics;
  return {
    scope,
    specs: Object.fromEntries(completed.map(({ draft, spec }) => [draft.key, spec])),
    problems: problems.map(describeDiagnostic),
    notes: notes.map(describeDiagnostic),
  };
}
