/** What `export` and `apply` need for each kind of object. */

import type { AccessItem } from '../../domain/changes/allow.ts';
import type { FieldChange } from '../../domain/changes/field-diff.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';

export interface StoredFile {
  readonly sha256: string;
  readonly size_bytes: number;
  readonly path: string;
}

/** An object of the cluster. */
export interface Exported<Document> {
  readonly document: Document;
  readonly owner?: string | undefined;
  /** Texts by path, for the directory beside the document. */
  readonly files?: Readonly<Record<string, string>>;
  /** The paths in that directory that must stay out of Git. */
  readonly privateFiles?: readonly string[];
  readonly uploads?: readonly StoredFile[];
  /** Returns what the user must know about the exported object. */
  notes?(): Promise<readonly string[]>;
  /** Removes the object, but none of its volumes, secrets or snapshots. */
  remove(this: void): Promise<unknown>;
}

export interface PlanContext {
  readonly cli: Cli;
  /** The file that contains the document. */
  readonly path: string;
  readonly flags: {
    readonly allow?: readonly string[];
    readonly skipBackup?: boolean;
  };
}

export interface Planned {
  readonly plan_id: string;
  readonly action: 'create' | 'update' | 'keep' | 'remove';
  readonly changes: readonly FieldChange[];
  readonly losses?: readonly string[];
  /** The access that needs approval, as in the plan of a project. */
  readonly access?: readonly AccessItem[];
  readonly notes?: readonly string[];
  /** Applies exactly this plan, as confirmed, or rejects. */
  apply(this: void): Promise<unknown>;
}

export interface Kind<Document> {
  readonly directory: string;
  /** @param skip Receives each object that the caller cannot export. */
  list(cli: Cli, skip: (name: string, error: MusterError) => void): Promise<Exported<Document>[]>;
  plan(document: Document, context: PlanContext): Promise<Planned>;
}

/** For `catch`: reports an object that is missing or belongs to another account, and rethrows the rest. */
export const skipping =
  (name: string, skip?: (name: string, error: MusterError) => void) =>
  (error: unknown): undefined => {
    const codes = ['NOT_FOUND', 'PERMISSION_DENIED', 'CONFLICT'];
    if (!(error instanceof MusterError && codes.includes(error.code))) throw error;
    skip?.(name, error);
    return undefined;
  };

/** Throws NOT_FOUND with all missing secrets and other values. */
export async function requireValues(
  cli: Cli,
  secrets: readonly string[],
  others: readonly string[] = [],
) {
  const stored = secrets.length === 0 ? [] : await cli.request('GET /secrets');
  const missing = [
    ...secrets
      .filter((name) => !stored.some((secret) => secret.name === name))
      .map((name) => `the secret ${name} (muster secrets set ${name})`),
    ...others,
  ];
  if (missing.length > 0) throw new MusterError('NOT_FOUND', `missing: ${missing.join('; ')}`);
}

/** Returns a function that passes on the name of an owner, unless that is the caller. */
export async function otherOwners(cli: Cli) {
  // A key with scopes cannot read its own name, so it confirms for every owner.
  const { actor } = (await cli.request('GET /session').catch(skipping(''))) ?? {};
  return (owner: string | undefined) => (owner === actor ? undefined : owner);
}
