/** Waits for operations on data. */
import type { MusterClient } from '../../src/client/muster-client.ts';
import { requireSuccess, waitForOperation } from '../../src/client/operations.ts';
import { forwardRequest } from './api.ts';

const client: Pick<MusterClient, 'request'> = {
  request: (route, ...[input]) => forwardRequest(route, input),
};

/** Rejects unless the operation succeeds. The operation continues if its form is closed. */
export async function untilSucceeded({ id }: { readonly id: string }): Promise<void> {
  requireSuccess(await waitForOperation(client, id));
}

/** Waits until a change has taken effect, if a snapshot precedes it. */
export async function untilApplied({
  operation_id: id,
}: {
  readonly operation_id?: string;
}): Promise<void> {
  if (id !== undefined) await untilSucceeded({ id });
}
