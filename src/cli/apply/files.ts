/** Reads configuration documents, and the files beside them. */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, relative, resolve, sep } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { readEnvFile } from '../../apps/compose/model/loader/env-file.ts';
import { Diagnostics, describeDiagnostic } from '../../apps/compose/model/loader/value.ts';
import { readSmallFile } from '../../client/small-file.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { fileTooLarge } from '../../lib/size.ts';
import { decodeText } from '../../lib/text.ts';
import { findViolation } from '../../lib/validate.ts';
import { describeViolation } from '../../lib/validation-message.ts';
import { uploadInputs } from '../tasks/inputs.ts';
import {
  type Documents,
  documentSchemas,
  type KindName,
  kindNames,
  schemaFile,
} from './documents.ts';
import type { PlanContext, StoredFile } from './kind.ts';

export interface Located {
  readonly path: string;
  readonly document: Documents[KindName];
}

const extension = /\.(ya?ml|json)$/i;
/** Holds the content of uploaded files by hash, beside the documents that refer to them. */
export const uploadsDirectory = '.uploads';

const stemOf = (path: string): string => path.replace(extension, '');

function invalid(
  path: string,
  problem: string,
  suggestion = 'see docs/guides/changes.md',
): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid configuration', {
    details: `${path}: ${problem}`,
    suggestion,
  });
}

/** Returns the path, unless `..` or a symbolic link leads it out of the directory. */
export function inside(directory: string, path: string): string {
  if (realPathOf(resolve(path)).startsWith(join(realPathOf(resolve(directory)), sep))) return path;
  throw invalid(
    path,
    `the path leads out of ${directory}`,
    'replace the link with the file itself',
  );
}

export function readText(path: string): string {
  return decodeText(readSmallFile(path), path);
}

/** Like `inside`, but allows no link at all, which could lead to a neighbour such as `.git/config`. */
export function withoutLinks(directory: string, path: string): string {
  const expected = join(
    realPathOf(resolve(directory)),
    relative(directory, inside(directory, path)),
  );
  if (realPathOf(resolve(path)) === expected) return path;
  throw invalid(path, 'symbolic links are not followed', 'replace the link with the file itself');
}

/** Returns undefined if the file does not exist. */
export function readBeside(document: string, path: string): string | undefined {
  return existsSync(path) ? readText(withoutLinks(dirname(document), path)) : undefined;
}

/** The variables in the file NAME.env beside a document. */
export function variablesBeside(document: string) {
  const file = `${stemOf(document)}.env`;
  const values = new Map<string, string>();
  const diagnostics = new Diagnostics();
  readEnvFile(
    { file, text: readBeside(document, file) ?? '', isRaw: true },
    values,
    () => undefined,
    diagnostics,
  );
  if (diagnostics.problems[0]) throw invalid(file, describeDiagnostic(diagnostics.problems[0]));
  return {
    values,
    describe: (name: string) => `the variable ${name} (add ${name}=VALUE to ${file})`,
  };
}

/** Uploads the exported files that the cluster lacks. Describes those that are not here either. */
export async function restoreUploads(
  { cli, path }: PlanContext,
  files: readonly StoredFile[],
): Promise<string[]> {
  const client = await cli.client();
  const missing = [];
  for (const file of files) {
    if (await client.hasBlob(file.sha256)) continue;
    const localPath = withoutLinks(
      dirname(path),
      join(dirname(path), uploadsDirectory, file.sha256),
    );
    if (existsSync(localPath)) await uploadInputs(cli, client, [{ localPath, file }]);
    else missing.push(file.path);
  }
  if (missing.length === 0) return [];
  const names = missing.slice(0, 5).join(', ') + (missing.length > 5 ? ', …' : '');
  return [
    `the uploaded files ${names} (export with --with-uploads, or deploy from the original files)`,
  ];
}

/** A directory with the name of a project's document holds the files of that project. */
function documentsIn(directory: string): Located[] {
  const entries = readdirSync(directory, { withFileTypes: true })
    .filter(({ name }) => !name.startsWith('.') && name !== schemaFile)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const own = entries
    .filter((entry) => !entry.isDirectory() && extension.test(entry.name))
    .map(({ name }) => inside(directory, join(directory, name)))
    .flatMap((path) => {
      const text = readText(path);
      // A failed write leaves such a file, and `--prune` would remove its object.
      if (text.trim() === '') throw invalid(path, 'the file is empty', 'restore or delete it');
      return parseDocuments(path, text);
    });
  const taken = own.flatMap(({ document: { kind, name } }) => (kind === 'project' ? name : []));
  const nested = entries
    .filter(({ name }) => !taken.includes(name))
    .flatMap((entry) => {
      const path = join(directory, entry.name);
      if (entry.isSymbolicLink() && isDirectory(path))
        throw invalid(
          path,
          'links to directories are not followed',
          'remove the link, and add another -f',
        );
      // An export marks the directory of a project, which remains when only its document is deleted.
      return entry.isDirectory() && !isProjectDirectory(path) ? documentsIn(path) : [];
    });
  return [...own, ...nested];
}

export const projectMarker = '# The files of a Muster project that may contain passwords.';

export function isProjectDirectory(path: string): boolean {
  const file = join(path, '.gitignore');
  return existsSync(file) && readText(file).includes(projectMarker);
}

export const isDirectory = (path: string): boolean =>
  existsSync(path) && statSync(path).isDirectory();

function parseDocuments(path: string, text: string): Located[] {
  if (text.length > limits.textFileBytesMax) throw fileTooLarge(path, limits.textFileBytesMax);
  return parseAllDocuments(text, { merge: true }).flatMap((parsed) => {
    const [error] = parsed.errors;
    if (error) throw invalid(path, error.message.replace(/:?\n.*/s, ''));
    let value: unknown;
    try {
      value = parsed.toJS();
    } catch (cause) {
      throw invalid(path, String(cause));
    }
    if (value === null) return [];
    const kind = kindNames.find((name) => name === parsed.get('kind'));
    if (kind === undefined) {
      const advice = parsed.has('services')
        ? `to deploy a Compose file, run: muster deploy -f ${shellWords([path])}`
        : undefined;
      throw invalid(path, `kind must be one of: ${kindNames.join(', ')}`, advice);
    }
    const violation = findViolation(documentSchemas[kind], value);
    if (violation)
      throw invalid(
        path,
        `${violation.path.slice(1) || `the ${kind}`} ${describeViolation(violation)}`,
      );
    // The value matches the schema of its kind.
    return { path, document: value as Documents[KindName] };
  });
}

/** @param texts The content of the paths that have been read already. */
export function readDocuments(
  paths: readonly string[],
  texts: ReadonlyMap<string, string>,
): Located[] {
  const all = paths.flatMap((path) =>
    isDirectory(path) ? documentsIn(path) : parseDocuments(path, texts.get(path) ?? readText(path)),
  );
  for (const [name, [first, second]] of Map.groupBy(
    all,
    ({ document }) => `${document.kind} ${document.name}`,
  ))
    if (second)
      throw invalid(second.path, `${first?.path} also defines the ${name}`, 'remove one of them');
  return all;
}

/** Resolves the symbolic links in the part of a path that exists. */
function realPathOf(path: string): string {
  try {
    return realpathSync.native(path);
  } catch {
    return join(realPathOf(dirname(path)), basename(path));
  }
}
