/** An account's file process. Its root directory is described in account-directories.ts. */

import { acceptWithDescriptors } from '../../../lib/rpc/descriptor-channel.ts';
import { confinement, serveConfined } from '../../../lib/system/confine.ts';
import { loadTarParser } from '../../../lib/tar-reader.ts';
import { workOperations } from './operations.ts';

await loadTarParser();
const { socket, descriptors } = acceptWithDescriptors(confinement.socketFd);
serveConfined((root) => workOperations(root, descriptors), socket);
