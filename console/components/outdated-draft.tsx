/** The notice that an object has changed while the user was editing it. */
import type { Draft } from '../api/drafts.ts';

export function OutdatedDraft({
  draft,
  noun,
}: {
  readonly draft: Pick<Draft<object>, 'isOutdated' | 'discard'>;
  readonly noun: string;
}) {
  if (!draft.isOutdated.value) return null;
  return (
    <p class="notice warning-edge" role="status">
      The {noun} has changed since you began to edit it. Saving your edits may undo that change.{' '}
      <button type="button" class="small" onClick={draft.discard}>
        Discard my edits
      </button>
    </p>
  );
}
