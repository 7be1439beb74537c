/** Selects and qualifies the operations that the page of an application shows as banners. */
import { isDeployment } from '../../src/apps/volumes/model/progress.ts';
import type { OutputOf, ServiceView } from '../../src/client/client.ts';

type Operation = OutputOf<'GET /data-operations/:id'>;

/** An undo loses all later writes, so an older one is only offered in the list of operations. */
const undoBannerMs = 24 * 3_600_000;

/** @param all The operations of one application, oldest first. */
export function currentOperations(all: readonly Operation[], wallMs: number): readonly Operation[] {
  const offersUndo = ({ undo, ended_at: endedAt }: Operation) =>
    undo !== null && wallMs - Date.parse(endedAt ?? '') < undoBannerMs;
  return all.filter(
    (it) => it.state === 'running' || (isDeployment(it) && (it === all.at(-1) || offersUndo(it))),
  );
}

/** What is wrong with the services since a deployment. Empty if nothing is. */
export function problemAfter(
  operation: Operation,
  services: readonly Pick<ServiceView, 'name' | 'state' | 'failure' | 'problems'>[],
): string {
  if (operation.state !== 'succeeded') return '';
  const problems = services.flatMap(({ name, state, failure, problems: own }) => {
    if (own.length > 0) return `${name} ${state === 'failed' ? 'has' : 'is'} ${state}`;
    const isReverted = operation.kind === 'update' && failure && failure.at >= operation.started_at;
    return isReverted ? `${name} was rolled back` : [];
  });
  return problems.join(' and ');
}
