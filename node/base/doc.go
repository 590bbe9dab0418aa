// Package base is the lowest layer of a node. It has small tools that know nothing of keys, clusters or HTTP,
// such as background jobs and caches. A tool that the client, the commands or the resolver sandbox need too
// belongs in the directory internal at the top of the repository.
//
// The packages of this layer are not a public API, and can change in any release.
package base
