/** The process of one snapshot. It opens the files, confines itself, and then passes them to the daemon. */
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { acceptWithDescriptors } from '../../../lib/rpc/descriptor-channel.ts';
import { dispatchTo } from '../../../lib/rpc/operations.ts';
import { confinement, serveConfined } from '../../../lib/system/confine.ts';
import { tooManyFiles } from '../../../lib/system/descriptor-passing.ts';
import { type HeldFiles, type HoldQuery, holdFiles } from '../hold-files.ts';
import { snapshotProtocol } from '../work-protocol.ts';

// The parent process wrote this argument.
const query = JSON.parse(process.argv.at(-2) ?? '') as HoldQuery;

function hold(): HeldFiles | MusterError {
  try {
    using work = Directory.open(`/proc/self/fd/${confinement.directoryFd}`);
    return holdFiles(work, query);
  } catch (error) {
    return toMusterError(error);
  }
}

const { socket, descriptors } = acceptWithDescriptors(confinement.socketFd);
const held = hold();
const dispatch = dispatchTo(snapshotProtocol, {
  list() {
    if (held instanceof MusterError) throw held;
    return { ...held, files: held.files.map(({ fd: _fd, ...file }) => file) };
  },
  open({ indexes }) {
    if (held instanceof MusterError) throw held;
    return indexes.map((index) => {
      // The file stays open here, because the daemon may read it again.
      const number = descriptors.send({ fd: held.files[index]?.fd ?? -1, [Symbol.dispose]() {} });
      if (number === undefined) throw tooManyFiles();
      return number;
    });
  },
});
serveConfined(() => dispatch, socket);
