/** Marker files that show as which Unix user and groups work accesses a share. */

/** The owner of the share is also in `team`. The ids of `carl` belong to another account. */
export const markerIds = { team: 2000, carl: 3000 } as const;

/** Returns a script that fills a directory of `owner` with markers, each of which contains its name. */
export function markerScript(directory: string, owner: number | string): string {
  const { team, carl } = markerIds;
  return `install -d -o ${owner} -g ${owner} -m 755 ${directory}; cd ${directory}
    mark() { echo $1 >$1; chown $2 $1; chmod $3 $1; }
    mark others ${carl}:${carl} 644; mark owner ${owner}:0 600; mark group ${carl}:${owner} 660
    mark team ${carl}:${team} 660; mark carl ${carl}:${carl} 660; mark root 0:0 660
    install -d -o ${carl} -m 700 closed; install -d -m 777 closed/open`;
}

const forMarkers = (command: string) =>
  `echo $(for it in others owner group team carl root; do (${command}) 2>/dev/null || true; done)`;

/** These scripts print the names of the markers in the working directory that they can read or write. */
export const readMarkers = forMarkers('cat $it');
export const writeMarkers = forMarkers('true >>$it && echo $it');
