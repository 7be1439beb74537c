/** Reads a text file that the user has selected. */

import { limits } from '../../src/lib/limits.ts';
import { fileTooLarge } from '../../src/lib/size.ts';
import { decodeText } from '../../src/lib/text.ts';

/** Rejects with INVALID_ARGUMENT if the file is too large, or is not valid text. */
export async function textOf(file: File): Promise<string> {
  if (file.size > limits.textFileBytesMax) throw fileTooLarge(file.name, limits.textFileBytesMax);
  return decodeText(new Uint8Array(await file.arrayBuffer()), file.name);
}
