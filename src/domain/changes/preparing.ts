/**
 * The response to a change that must wait for slow preparations, such as the download of an image. Nothing
 * has been changed, and the preparations continue. The client repeats the same request until it gets another
 * response.
 */
import { MusterError } from '../../lib/errors.ts';

/** How long the controller holds a request before it responds with `stillPreparing`. */
export const preparationHoldMs = 10_000;

/** @param progress A phrase for the user, such as "nas: building the image: step 2/5". */
export function stillPreparing(progress: string): MusterError {
  return new MusterError('CONFLICT', 'the change is still being prepared', {
    reason: { code: 'preparing' },
    details: progress,
    suggestion: 'repeat the request',
  });
}

/** Repeats a change for as long as it is being prepared. The controller's hold paces the requests. */
export async function untilPrepared<Result>(
  send: () => Promise<Result>,
  onProgress?: (progress: string) => void,
): Promise<Result> {
  for (;;) {
    try {
      return await send();
    } catch (error) {
      if (!(error instanceof MusterError) || error.reason?.code !== 'preparing') throw error;
      onProgress?.(error.details ?? error.message);
    }
  }
}
