/** The files of a client that is not on this machine, as far as the client has described them. */

import { MusterError } from '../../../../lib/errors.ts';
import { packageLimits } from '../../limits.ts';
import type { LocalFiles, ReadPurpose } from './caller.ts';
import { type PackageRequest, planUpload, type UploadPlan } from './upload-plan.ts';

export interface FileQuery {
  readonly path: string;
  readonly need: 'kind' | 'names' | ReadPurpose;
}

/** The response to a query. The field of its `need` is absent if the path does not exist. */
export interface FileFact extends FileQuery {
  readonly kind?: 'file' | 'directory';
  readonly names?: readonly string[];
  readonly content_base64?: string;
}

/** Returns the plan, or else the queries whose results it depends on. Throws like `planUpload`. */
export function planFromFacts(
  request: PackageRequest,
  facts: readonly FileFact[],
): { readonly plan?: UploadPlan; readonly queries: readonly FileQuery[] } {
  const keyOf = ({ need, path }: FileQuery) => `${need} ${path}`;
  const known = new Map(facts.map((fact) => [keyOf(fact), fact]));
  const queries = new Map<string, FileQuery>();
  const lookUp = (query: FileQuery) => {
    const fact = known.get(keyOf(query));
    if (fact === undefined) queries.set(keyOf(query), query);
    if (known.size + queries.size > packageLimits.fileQueriesMax) throw tooManyPaths();
    return fact;
  };
  const files: LocalFiles = {
    kindOf: (path) => lookUp({ path, need: 'kind' })?.kind,
    list: (path) => lookUp({ path, need: 'names' })?.names ?? [],
    read(path, need) {
      const content = lookUp({ path, need })?.content_base64;
      return content === undefined ? undefined : Buffer.from(content, 'base64');
    },
  };
  try {
    const plan = planUpload(request, files);
    if (queries.size === 0) return { plan, queries: [] };
  } catch (error) {
    // The error may be the result of a missing fact.
    if (queries.size === 0 || known.size + queries.size > packageLimits.fileQueriesMax) throw error;
  }
  return { queries: [...queries.values()] };
}

function tooManyPaths(): MusterError {
  const message = `the dependency files involve more than ${packageLimits.fileQueriesMax} local paths`;
  return new MusterError('INVALID_ARGUMENT', message);
}
