# user.sh adds the objects of ../shop to the templates.
apiVersion: v2
name: shop
version: 1.0.0
