/** How a client reports the outputs that it has saved. */

/** With this header, a download does not mark its output as fetched. The client does that after saving it. */
export const willConfirmHeader = 'muster-will-confirm';
