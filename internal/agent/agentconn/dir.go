package agentconn

// Dir returns Config.Dir, which is empty if the agent stores nothing on disk.
func (c *Conn) Dir() string { return c.dir }
