/** A message of the controller. */
import { escapeInvisible } from '../model/format.ts';
import { messageParts } from '../model/message-parts.ts';

/** Shows the text as the controller wrote it, with its commands as code. */
export function Message({ text }: { readonly text: string }) {
  return (
    <>
      {messageParts(escapeInvisible(text)).map((part, at) =>
        part.isCode ? <code key={at}>{part.text}</code> : part.text,
      )}
    </>
  );
}
