/** A message of the controller. */
import { escapeInvisible } from '../model/format.ts';
import { messageParts } from '../model/message-parts.ts';

/**
 * Shows the text as the controller wrote it, with its commands as code. It is one element, because a flex
 * or grid container would otherwise lay out each part as a column.
 */
export function Message({ text }: { readonly text: string }) {
  return (
    <span>
      {messageParts(escapeInvisible(text)).map((part, at) =>
        part.isCode ? <code key={at}>{part.text}</code> : part.text,
      )}
    </span>
  );
}
