/** A hook that tracks the progress and the error of a user-triggered action. */
import { useSignal } from '@preact/signals';
import { type ApiError, toApiError } from './api.ts';

/** An asynchronous action, such as a button click. At most one run is in flight. */
export interface AsyncAction {
  readonly isBusy: boolean;
  /** Error of the last run; null if it succeeded or there has been no run. */
  readonly error: ApiError | null;
  /** Runs `work`, unless the previous run is still in flight. */
  run(work: () => Promise<unknown>): Promise<void>;
}

export function useAction(): AsyncAction {
  const isBusy = useSignal(false);
  const error = useSignal<ApiError | null>(null);
  return {
    isBusy: isBusy.value,
    error: error.value,
    run: async (work) => {
      if (isBusy.value) return;
      isBusy.value = true;
      try {
        await work();
        error.value = null;
      } catch (thrown) {
        error.value = toApiError(thrown);
      } finally {
        isBusy.value = false;
      }
    },
  };
}
