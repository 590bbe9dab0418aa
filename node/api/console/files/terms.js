// The nodes word their advice for the command line and the API. This names the console's controls instead.

/** The labels of a keyspace's settings, by the names of their fields. @type {Record<string, string>} */
export const settingLabels = {
  n: 'Replicas (N)',
  r: 'Read quorum (R)',
  w: 'Write quorum (W)',
  conflict: 'Concurrent writes',
  durability: 'Durability',
  ttl: 'Time to live',
  max_mib: 'Quota per node (MiB)',
  ancestors: 'Ancestors',
  stale_writes: 'Stale writes',
  strict: 'Strict',
};

/** @type {[RegExp, string][]} */
const advice = [
  [/"dynamo keyspace update ([\w-]+) --ancestors" switches them on/g, 'the setting “Ancestors” of $1 switches them on'],
  [/run "dynamo keyspace update ([\w-]+) --ancestors"/g, 'switch on “Ancestors” in the settings of $1'],
  [/raise the limit with "dynamo keyspace update"/g, 'raise “Quota per node” in the settings of the keyspace'],
  [/add nodes with "dynamo cluster join"/g, 'choose “Add a node” on the page Overview'],
  [/decommission it with "dynamo cluster leave \S+"/g, 'choose “Decommission…”'],
  [/"dynamo keyspace list" shows the existing ones, and .* adds one/g, 'the page Keyspaces lists and creates them'],
  [/select the earlier one with --generation/g, 'then choose “Undelete” for the earlier one'],
  [/use --accept-data-loss/g, 'choose “Undelete anyway”'],
  [/--accept-data-loss \(\?accept_data_loss=true\)/g, '“Accept the loss of data”'],
  [/(upload it|repeat) with "?--check (off|samples)"?( \(in the API, check=\w+\))?/g, 'activate it anyway'],
  [/repeat the upload with "--check warn" \(in the API, check=warn\)/g, 'activate it anyway'],
  [/, also with --renew/g, ''],
  [/ \(check=(samples|warn activates it anyway)\)/g, ''],
  [/read them with at/g, 'choose “View” to see them'],
  [/^check=off$/, 'the law check was switched off'],
  [/"dynamo resolver conflicts [\w-]+" lists them/g, 'the panel “Conflicts” lists them'],
  [/; "dynamo [^"]*lww" first stores their merged values.*/, '; try again'],
  // Headers and parameters
  [/^(?:X-Dynamo-TTL|(?:.*?: )?ttl): (".*") is not a valid TTL/, `“${settingLabels.ttl}” cannot be $1`],
  [/^the metadata \(X-Dynamo-Meta-\*\)/, '“Metadata”'],
  [/is not a valid header name/, 'is not valid'],
  [/^If-(None-)?Match: /, 'nothing was changed, because '],
  [/read the key and send its X-Dynamo-Context with the write, or use If-Match/, 'choose “Cancel”, then “Edit”'],
  [/use another node, or (w=1 and )?r=1 to .*/, 'start the nodes that are down, or open the console on another node'],
  [/; under lww, a context is a condition, which needs a majority of the key's primaries/, ''],
  // Settings
  [/^r: (\d+) is out of the range 1 to n = /, `“${settingLabels.r}” is $1, but must be from 1 to N = `],
  [/^w: (\d+) is out of the range 1 to n = /, `“${settingLabels.w}” is $1, but must be from 1 to N = `],
  [/^r (of keyspace .*), more than n=(\d+): set r/, `“${settingLabels.r}” $1, more than N = $2: set it`],
  [/^w (of keyspace .*), more than n=(\d+): set w/, `“${settingLabels.w}” $1, more than N = $2: set it`],
  [/^n: /, `“${settingLabels.n}”: `],
  [/(^|has )n=(\d+)\b/, '$1N = $2'],
  [/ \(w=(\d+)\)/, ' (write quorum $1)'],
  [/has w=local (.*) \(n=(\d+)\)(.*)raise n /, `has a local write quorum $1 (N = $2)$3raise “${settingLabels.n}” `],
  [/its max_bytes is/, 'its quota is'],
  // Errors of the network, such as "n2: node n2 is unreachable: dial tcp 10.0.0.2:7202: connect: connection refused"
  [/(is unreachable): (?:(?:dial|read|write) tcp[^,;)]*|(?:unexpected )?EOF)/g, '$1'],
  [/\b(?:dial|read|write) tcp[^,;)]*/g, 'no connection'],
  [/\b([\w.-]{1,63}): node \1 is unreachable/g, '$1 is unreachable'],
  [/context deadline exceeded/g, 'no answer in time'],
  // The console has no control for these, so they get their command.
  [/--discard-data \(\?discard_data=true\)/g, 'the command "dynamo cluster join --discard-data"'],
  [/uploaded with --retry/g, 'uploaded with the command "dynamo resolver upload --retry"'],
];

/** @param {string} message */
export const inConsoleTerms = (message) => advice.reduce((text, [from, to]) => text.replace(from, to), message);
