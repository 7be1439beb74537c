/** Decides whether a tag means the machine's own image, as it does in Compose. */
import type { ApiRole } from '../../../domain/roles.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';

/** Returns these fields of an `ImageRequest`. */
export function localTagUse(
  spec: Pick<TaskSpec, 'name' | 'container_id' | 'project_network'>,
  role: ApiRole,
): { readonly prefersLocal: boolean; readonly service: string | undefined } {
  return {
    prefersLocal: role === 'admin' && (spec.container_id ?? spec.project_network) !== undefined,
    service: spec.container_id && spec.name,
  };
}
