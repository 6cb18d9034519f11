// Package incarnation says with which tokens a cluster begins: above all that were granted before, however often it was restored or recovered.
package incarnation
