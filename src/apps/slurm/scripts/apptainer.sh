# Wraps apptainer or singularity in a job. Nextflow clears the environment, so job.sh prepends the variables
# `_program` (its path), `_namespaces` (see `namespacesOf`) and `_node`.
# shellcheck shell=bash
# shellcheck disable=SC2154
case $_namespaces in
  off) _remedy="set worker.user_namespaces = \"on\" on $_node, and restart that node" ;;
  unserved) _remedy='share each directory that the job writes to with --serve' ;;
esac
if [ -n "$_remedy" ]; then
  "$_program" "$@" && exit
  _status=$?
  echo "${0##*/} needs user namespaces: an admin can $_remedy" >&2
  exit $_status
fi
[[ " $* " =~ \ (--pid|--containall|--compat|-[a-z]*[pC][a-z]*)\  ]] || exec "$_program" "$@"

# A sandbox's /proc/sys is read-only, so the kernel refuses to mount the /proc of another PID namespace. With
# this setting, Apptainer prints a warning and uses the PID namespace of the job.
_original=$("$_program" buildcfg | sed -n 's/^\(APPTAINER\|SINGULARITY\)_CONF_FILE=//p')
_changed=/tmp/.slurm/apptainer.$$.conf
sed 's/^allow pid ns.*/allow pid ns = no/' "$_original" >$_changed || exit
exec "$_program" --config $_changed "$@"
