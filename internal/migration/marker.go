package migration

// MarkerFile is an empty file in a data directory that a cutover or an import has created. By
// default, a member with this file does not trust local users.
const MarkerFile = "from-zookeeper"
