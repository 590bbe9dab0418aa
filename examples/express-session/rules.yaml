# If parallel requests change the same field of a session, the newer value wins in one piece.
"*": latest

# Each save moves cookie.expires, which must not undo a parallel change of maxAge.
cookie.*: latest

# In a collection, the changes of all requests count. Add a line for each of yours, as in these examples:
# cart.*: latest # an object with one field for each product
# flash.*: set # an object with an array of messages for each kind, as connect-flash writes it
