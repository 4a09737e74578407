def factors(n):
    found = []
    for d in range(2, n + 1):
        while n % d == 0:
            found.append(d)
            n //= d
    return found
