from durable.cluster.membership.tuning import Tuning

tuning = Tuning(interval_s=1.0, suspect_timeout_s=5.0)
