/** Error, empty and loading states. */

import { Inbox } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import type { ApiError } from '../api/api.ts';
import { Message } from './message.tsx';

/** Shows an error with its details and suggestion. Renders nothing for null. */
export function ErrorMessage({ error }: { readonly error: ApiError | null }) {
  if (error === null) return null;
  const isForbidden = error.code === 'PERMISSION_DENIED';
  return (
    <div class="notice danger-edge" role="alert">
      <b>
        {isForbidden ? 'Permission denied: ' : ''}
        <Message text={error.message} />
      </b>
      {error.details === null ? null : (
        <div class="muted">
          <Message text={error.details} />
        </div>
      )}
      {error.suggestion === null ? null : (
        <div>
          <Message text={error.suggestion} />
        </div>
      )}
    </div>
  );
}

/** The empty state of a list. */
export function Empty({
  title,
  children,
}: {
  readonly title: string;
  readonly children?: ComponentChildren;
}) {
  return (
    <div class="empty">
      <Inbox aria-hidden="true" />
      <h2>{title}</h2>
      {children}
    </div>
  );
}

export function Loading() {
  return (
    <div class="empty muted" role="status">
      Loading…
    </div>
  );
}

/** Placeholder for data that has not arrived: a loading indicator, or the error. */
export function LoadingOrError({ error }: { readonly error: ApiError | null }) {
  return error === null ? <Loading /> : <ErrorMessage error={error} />;
}
