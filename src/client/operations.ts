/** Waits for an operation that the controller runs. The CLI and the console share it. */
import type { DataOperationView } from '../apps/volumes/api.ts';
import { MusterError } from '../lib/errors.ts';
import type { MusterClient } from './muster-client.ts';

const progressMs = 1000;
const retryMs = 500;
const outageMsMax = 600_000;

/** The console's errors have the same codes, but another class. */
const isTransient = (error: unknown) =>
  error instanceof Error &&
  'code' in error &&
  ['UNAVAILABLE', 'TIMEOUT'].includes(String(error.code));

/**
 * Resolves when the operation has ended, also across a restart or a failover of the controller.
 * @param onProgress Receives the running operation every second, or null while there is no controller.
 */
export async function waitForOperation(
  client: Pick<MusterClient, 'request'>,
  id: string,
  onProgress?: (operation: DataOperationView | null) => unknown,
): Promise<DataOperationView> {
  for (let reachedMs = performance.now(); ;) {
    try {
      const operation = await client.request('GET /data-operations/:id/wait', {
        id,
        timeout_ms: progressMs,
      });
      if (operation.state !== 'running') return operation;
      reachedMs = performance.now();
      await onProgress?.(operation);
    } catch (error) {
      if (!isTransient(error)) throw error;
      if (performance.now() - reachedMs > outageMsMax)
        throw new MusterError(
          'UNAVAILABLE',
          'the controller is unreachable, so the outcome is unknown',
          {
            suggestion: `before you repeat the command, run: muster volumes wait ${id}`,
          },
        );
      await onProgress?.(null);
      await new Promise((resolve) => setTimeout(resolve, retryMs));
    }
  }
}

/** Throws CONFLICT if the operation has failed or was cancelled. */
export function requireSuccess(
  { kind, name, state, error }: DataOperationView,
  suggestion?: string,
): void {
  if (error === null) return;
  if (state === 'cancelled')
    throw new MusterError('CONFLICT', `the ${kind} of ${name} was ${error}`);
  throw new MusterError('CONFLICT', `the ${kind} of ${name} failed`, {
    details: error,
    suggestion,
  });
}
