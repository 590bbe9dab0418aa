// Package services is the layer of the features that are built on reads and writes, such as watches (feed),
// backups, undo, the lifecycle of resolvers and the status for operators. Each has a package, which package api
// calls. Code belongs here if a plain read or write works without it, and if it knows nothing of HTTP.
//
// The packages of this layer are not a public API, and can change in any release.
package services
