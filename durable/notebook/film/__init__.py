"""The film of a real cluster: every mark and every caption comes from the events that its nodes reported.

`recording` collects the events. `state` plays them back, and `frames` takes a frame at each event that a story has a sentence for.
`gossip`, `routing` and `failover` are the three stories, each with its sentences and its picture.
`drawing` has the parts that they share. `failover` shares `work_sentences` and `work_picture` with `live`, which keeps only the
newest frame, for a panel.
"""
