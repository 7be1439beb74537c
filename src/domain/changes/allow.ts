/** The items that a caller approves by name, with `--allow` or the `allow` field of a request. */
import { shellWords } from '../../lib/command-text.ts';
import type { ErrorReason } from '../../lib/errors.ts';
import { Type, type Wire } from '../../lib/schema.ts';

export const AccessItem = Type.Object({
  name: Type.String({
    maxLength: 8192,
    description: 'the value for `allow`, such as `write:/srv/media`',
  }),
  description: Type.String({ maxLength: 8192 }),
  path: Type.Optional(
    Type.String({ maxLength: 8192, description: 'if the item is a path of a node' }),
  ),
});
export type AccessItem = Wire<typeof AccessItem>;

export const Allow = Type.Array(Type.String({ maxLength: 8192 }), {
  maxItems: 2000,
  description:
    'names from the `access` of a project’s plan, which the controller stores, and overrides for this request: ' +
    '`adopt` takes over services and volumes of another Compose project, or of none; ' +
    '`storage-change` replaces or removes mounts that hold data, without copying or deleting it; ' +
    '`ignore-edits` accepts that a directory has changed since it was copied to a writable volume',
});

export function allows(
  { allow }: { readonly allow?: readonly string[] | undefined },
  override: 'adopt' | 'ignore-edits' | 'storage-change',
): boolean {
  return allow?.includes(override) === true;
}

/** Returns the items that the names do not cover, each once. Write access includes read access. */
export function unapproved(
  items: readonly AccessItem[],
  names: readonly string[] = [],
): AccessItem[] {
  const byName = new Map(items.map((item) => [item.name, item]));
  return [...byName.values()].filter(({ name }) => {
    const stronger = name.replace(/^read:/, 'write:');
    return (
      !names.includes(name) &&
      (stronger === name || !(names.includes(stronger) || byName.has(stronger)))
    );
  });
}

export const describeItem = ({ name, description }: AccessItem): string =>
  `${name} (${description})`;

export const allowFlags = (items: readonly AccessItem[]): string =>
  shellWords(items.flatMap(({ name }) => ['--allow', name]));

/** The reason of an error that lets a client offer these items for approval. */
export const needsApproval = (approvals: readonly AccessItem[]): ErrorReason | undefined =>
  approvals.length === 0 ? undefined : { code: 'needs_approval', approvals };
